//! Build script of the packages with bugs: copies the sources of the shipped package that has the
//! same directory name, and changes the copy as the `bugs.diff` of the package says.

mod patching;

use std::{
    collections::BTreeMap,
    env,
    error::Error,
    fs, io,
    path::{Path, PathBuf},
    process::ExitCode,
};

use patching::{parse, without_head, without_tests};

fn main() -> ExitCode {
    match copy() {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => {
            eprintln!("{problem}");
            ExitCode::FAILURE
        }
    }
}

fn copy() -> Result<(), Box<dyn Error>> {
    let package = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?);
    let name = package.file_name().ok_or("the package has no directory")?;
    // Relative, so that checkouts which share a target directory each look at their own.
    let shipped = Path::new("../../..").join(name).join("src");
    println!("cargo::rerun-if-changed=bugs.diff");
    println!("cargo::rerun-if-changed={}", shipped.display());
    let mut sources = BTreeMap::new();
    read(&shipped, "", &mut sources)?;
    let table = fs::read_to_string("bugs.diff")?;
    for edit in parse(&table)? {
        edit.apply(&mut sources)?;
    }
    let copy = PathBuf::from(env::var("OUT_DIR")?).join("src");
    for (name, source) in &sources {
        let is_root = ["lib.rs", "main.rs"].contains(&name.as_str());
        let source = if is_root {
            without_head(source)
        } else {
            source.clone()
        };
        write(&copy.join(name), &source)?;
    }
    Ok(())
}

/// Reads the sources in a directory and below it; their names begin with `within`.
fn read(directory: &Path, within: &str, sources: &mut BTreeMap<String, String>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let (path, name) = (
            entry.path(),
            format!("{within}{}", entry.file_name().to_string_lossy()),
        );
        if path.is_dir() {
            read(&path, &format!("{name}/"), sources)?;
        } else if name.ends_with(".rs") && !path.ends_with("tests.rs") {
            sources.insert(name, without_tests(&fs::read_to_string(path)?).to_owned());
        }
    }
    Ok(())
}

/// Writes a file, unless it has that content: the compiler does again only what changed.
fn write(path: &Path, content: &str) -> io::Result<()> {
    if fs::read_to_string(path).is_ok_and(|held| held == content) {
        return Ok(());
    }
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)?;
    }
    fs::write(path, content)
}

//! `proofline-docs`: the tool behind `make docs`. Run it at the root of the checkout, with the
//! programs built beside it.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod figures;
mod links;
mod markdown;
mod reference;
mod repository;
mod schemas;
mod site;
mod source;

use std::{fs, path::PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Parser;

use crate::repository::Repository;

#[derive(Debug, Parser)]
#[command(about)]
enum Arguments {
    /// Write the generated files, and check all links
    Write,
    /// Fail if a generated file is stale, a link is broken, or the README's figures differ
    Check,
    /// Copy the pages, and the files that they link to, into a directory for mdBook
    Stage { directory: PathBuf },
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let mut problems = Vec::new();
    match Arguments::parse() {
        Arguments::Stage { directory } => return site::stage(&Repository::read()?, &directory),
        Arguments::Write => {
            fs::create_dir_all(schemas::DIRECTORY)?;
            for (path, text) in generated_files(&Repository::read()?).await? {
                fs::write(&path, text).with_context(|| format!("cannot write {path}"))?;
            }
        }
        Arguments::Check => {
            let repository = Repository::read()?;
            let stale = generated_files(&repository)
                .await?
                .into_iter()
                .filter(|(path, text)| repository.text(path).ok() != Some(text));
            problems.extend(stale.map(|(path, _)| format!("{path} is stale: run `make docs`")));
        }
    }
    let repository = Repository::read()?;
    problems.extend(links::check(&repository)?);
    problems.extend(figures::check(&repository)?);
    ensure!(
        problems.is_empty(),
        "the manual has {} problems:\n{}",
        problems.len(),
        problems.join("\n")
    );
    Ok(())
}

async fn generated_files(repository: &Repository) -> Result<Vec<(String, String)>> {
    let mut files = reference::pages(repository).await?;
    files.extend(schemas::files()?);
    Ok(files)
}

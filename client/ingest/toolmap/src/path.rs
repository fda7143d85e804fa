//! Normalizes file paths, so that a pattern matches a file however its path is written.

/// Writes a path without empty steps, `.` and `..`, and with `~` for anybody's home: who works where does not matter.
pub(crate) fn normalize(path: &str) -> String {
    // A path with backslashes starts with a drive letter.
    let (drive, path) = match path.split_once(':') {
        Some((drive, rest)) if drive.len() == 1 && rest.starts_with(['\\', '/']) => (true, rest.replace('\\', "/")),
        _ => (false, path.to_owned()),
    };
    let is_absolute = drive || path.starts_with('/');
    let mut steps: Vec<&str> = Vec::new();
    for step in path.split('/') {
        match (step, steps.last()) {
            ("" | ".", _) => (),
            ("..", None) if is_absolute => (),
            ("..", Some(last)) if *last != ".." && !is_home(last) => drop(steps.pop()),
            (step, _) => steps.push(step),
        }
    }
    let (begins, rest) = match steps.as_slice() {
        ["home" | "Users", _, rest @ ..] | ["root", rest @ ..] if is_absolute => ("~", rest),
        [home, rest @ ..] if !is_absolute && is_home(home) => ("~", rest),
        rest if is_absolute => ("", rest),
        [] => (".", [].as_slice()),
        rest => return rest.join("/"),
    };
    match rest {
        [] if begins.is_empty() => "/".to_owned(),
        [] => begins.to_owned(),
        rest => format!("{begins}/{}", rest.join("/")),
    }
}

fn is_home(step: &str) -> bool {
    step.starts_with('~') || matches!(step, "$HOME" | "${HOME}" | "$USERPROFILE")
}

#[cfg(test)]
mod tests {
    use super::normalize;

    #[test]
    fn every_way_to_a_file_is_the_same_path() {
        for way in
            ["~/.ssh/id", "$HOME/.ssh/id", "/home/ada/.ssh/id", "/root/.ssh//id", "/Users/ada/x/../.ssh/./id", r"C:\Users\ada\.ssh\id"]
        {
            assert_eq!(normalize(way), "~/.ssh/id", "{way}");
        }
        for (way, path) in [
            ("/", "/"),
            ("//./", "/"),
            ("/etc/../../etc/shadow", "/etc/shadow"),
            ("./src/../src/lib.rs", "src/lib.rs"),
            ("../../x", "../../x"),
            ("~/..", "~/.."),
            ("/home/ada/", "~"),
            ("/home", "/home"),
            (".", "."),
            ("a/..", "."),
            ("file: a\\b", "file: a\\b"),
        ] {
            assert_eq!(normalize(way), path, "{way}");
        }
    }
}

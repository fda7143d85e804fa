//! The processes above this one.

use std::{fs, iter, path::Path, process::Command};

/// Deeper than any real tree. An id that is reused during the walk could close a cycle.
const DEPTH_MAX: usize = 256;

pub(crate) struct Process {
    pub(crate) id: u32,
    /// Its arguments, joined by blanks.
    pub(crate) line: String,
    parent: u32,
}

/// Returns the ancestors that can be read, the parent first. On Windows there are none.
pub(crate) fn ancestors() -> impl Iterator<Item = Process> {
    let read = if Path::new("/proc/self/stat").exists() {
        from_proc
    } else {
        from_ps
    };
    let own = cfg!(unix).then(|| read(std::process::id())).flatten();

    let chain = iter::successors(own, move |child| read(child.parent));
    chain.skip(1).take(DEPTH_MAX)
}

/// Names the set of processes that this one can see. A sandbox has its own.
pub(crate) fn namespace() -> Option<String> {
    let link = fs::read_link("/proc/self/ns/pid").ok()?;
    Some(link.display().to_string())
}

fn from_proc(id: u32) -> Option<Process> {
    // The parent is the second field after the name, which may hold anything.
    let status = fs::read(format!("/proc/{id}/stat")).ok()?;
    let status = String::from_utf8_lossy(&status);
    let parent = status.rsplit_once(')')?.1.split_whitespace().nth(1)?;

    let line = fs::read(format!("/proc/{id}/cmdline")).ok()?;
    Some(Process {
        id,
        line: String::from_utf8_lossy(&line).replace('\0', " "),
        parent: parent.parse().ok()?,
    })
}

fn from_ps(id: u32) -> Option<Process> {
    let options = ["-ww", "-o", "ppid=", "-o", "command=", "-p"];
    let listed = Command::new("/bin/ps")
        .args(options)
        .arg(id.to_string())
        .output();
    let text = String::from_utf8(listed.ok()?.stdout).ok()?;

    // macOS escapes a line break and a tab in octal.
    let (parent, line) = text.trim().split_once(' ')?;
    Some(Process {
        id,
        line: line.replace("\\012", " ").replace("\\011", " "),
        parent: parent.parse().ok().filter(|_| id != 0)?,
    })
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn both_sources_name_the_same_parent() {
        let own = std::process::id();
        let parents = [from_proc(own), from_ps(own)].map(|it| it.unwrap().parent);

        assert_eq!(parents, [std::os::unix::process::parent_id(); 2]);
        assert_eq!(ancestors().next().unwrap().id, parents[0]);
    }
}

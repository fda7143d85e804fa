//! Tests of the disk faults, observed through files.

use std::{
    fs::{self, File},
    io::{BufRead as _, BufReader, Write as _},
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use proofline_jepsen::{leftovers::RunMark, nodes::Disk};

/// Dropped in this order: the disk, the mark, the directory.
struct MountedDisk {
    disk: Disk,
    _mark: RunMark,
    _directory: tempfile::TempDir,
}

fn mounted() -> MountedDisk {
    let directory = tempfile::tempdir().unwrap();
    let mark = RunMark::place(directory.path()).unwrap();
    let disk = Disk::create(
        &directory.path().join("disk.img"),
        &directory.path().join("disk"),
        64,
    )
    .unwrap();
    MountedDisk {
        disk,
        _mark: mark,
        _directory: directory,
    }
}

fn write(path: &Path, bytes: &[u8]) -> File {
    let mut file = File::options()
        .create(true)
        .append(true)
        .open(path)
        .unwrap();
    file.write_all(bytes).unwrap();
    file
}

#[test]
#[ignore = "needs root"]
fn wipe_works_despite_other_mount_namespace() {
    let mut mounted = mounted();
    write(&mounted.disk.path().join("old"), &[1; 4_096]);
    let mut other = Command::new("unshare");
    other
        .args(["--mount", "sh", "-c", "echo ready; read -r line"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut other = other.spawn().unwrap();
    BufReader::new(other.stdout.take().unwrap())
        .read_line(&mut String::new())
        .unwrap();
    let elsewhere = mounted.disk.path().with_file_name("elsewhere");
    mounted.disk.wipe(&elsewhere).unwrap();
    assert!(elsewhere.join("lost+found").exists() && !elsewhere.join("old").exists());
    drop(other.stdin.take());
    other.wait().unwrap();
}

#[test]
#[ignore = "needs root"]
fn power_loss_drops_only_unsynced_data() {
    let mut mounted = mounted();
    let root = mounted.disk.path().to_owned();
    write(&root.join("kept"), &[1; 4_096]).sync_all().unwrap();
    File::open(&root).unwrap().sync_all().unwrap();
    write(&root.join("kept"), &[2; 4_096]);
    write(&root.join("never"), &[3; 4_096]);
    assert_eq!(fs::metadata(root.join("kept")).unwrap().len(), 8_192);
    let loss = mounted.disk.lose_power().unwrap();
    assert_eq!(
        fs::read(root.join("kept")).unwrap(),
        [1; 4_096],
        "what was fsynced is there"
    );
    assert!(!root.join("never").exists());
    assert_eq!((loss.bytes_lost, loss.files_lost), (8_192, 1));
}

#[test]
#[ignore = "needs root"]
fn nothing_is_lost_without_power_loss() {
    // The control: the same writes, and the same mount, without the fault.
    let mut mounted = mounted();
    let root = mounted.disk.path().to_owned();
    write(&root.join("file"), &[3; 4_096]);
    mounted.disk.mount_again().unwrap();
    assert_eq!(fs::read(root.join("file")).unwrap(), [3; 4_096]);
}

#[test]
#[ignore = "needs root"]
fn full_disk_stays_full_until_released() {
    let mounted = mounted();
    let root = mounted.disk.path().to_owned();
    assert!(mounted.disk.fill().unwrap() > 10 << 20);
    let written = fs::write(root.join("more"), vec![1; 1 << 20]);
    assert_eq!(written.unwrap_err().kind(), std::io::ErrorKind::StorageFull);
    mounted.disk.release().unwrap();
    fs::write(root.join("more"), vec![1; 1 << 20]).unwrap();
}

#[test]
#[ignore = "needs root"]
fn power_loss_does_not_refill_a_released_disk() {
    let mut mounted = mounted();
    mounted.disk.fill().unwrap();
    File::open(mounted.disk.path()).unwrap().sync_all().unwrap();
    mounted.disk.release().unwrap();
    mounted.disk.lose_power().unwrap();
    assert!(mounted.disk.free_bytes().unwrap() > 10 << 20);
}

#[test]
#[ignore = "needs root"]
fn failing_disk_is_writable_after_remount() {
    let mut mounted = mounted();
    let root = mounted.disk.path().to_owned();
    let mut open = write(&root.join("open"), b"before");
    open.sync_all().unwrap();
    mounted.disk.refuse_writes().unwrap();
    assert!(
        open.write_all(b"after")
            .and_then(|()| open.sync_all())
            .is_err(),
        "also what was open for writing"
    );
    assert!(File::create(root.join("new")).is_err());
    assert_eq!(
        fs::read(root.join("open")).unwrap(),
        b"before",
        "it can be read"
    );
    drop(open);
    mounted.disk.mount_again().unwrap();
    fs::write(root.join("new"), b"x").unwrap();
    assert_eq!(fs::read(root.join("open")).unwrap(), b"before");
}

#[test]
#[ignore = "needs root"]
fn frozen_disk_blocks_writers_until_thawed() {
    let mounted = mounted();
    let path = mounted.disk.path().join("file");
    mounted.disk.freeze().unwrap();
    let (done, waiting) = std::sync::mpsc::channel();
    let writer = std::thread::spawn(move || {
        write(&path, b"x").sync_all().unwrap();
        done.send(()).unwrap();
    });
    assert!(
        waiting.recv_timeout(Duration::from_millis(300)).is_err(),
        "the write waits"
    );
    mounted.disk.thaw().unwrap();
    waiting
        .recv_timeout(Duration::from_secs(5))
        .expect("the write goes on");
    writer.join().unwrap();
}

/// Needs the cgroup v1 `blkio` controller, which many machines lack.
mod acceptance {
    use super::*;

    #[test]
    #[ignore = "needs root"]
    fn slow_disk_delays_every_fsync() {
        assert!(
            Disk::can_be_slow(),
            "this test needs the cgroup v1 `blkio` controller"
        );
        let mounted = mounted();
        let path = mounted.disk.path().join("file");
        let ten_fsyncs = || {
            let began = Instant::now();
            (0..10).for_each(|_| write(&path, &[1; 4_096]).sync_all().unwrap());
            began.elapsed()
        };
        mounted.disk.limit_writes(10).unwrap();
        let slow = ten_fsyncs();
        mounted.disk.limit_writes(0).unwrap();
        let fast = ten_fsyncs();
        assert!(
            slow > Duration::from_millis(900) && fast < slow / 2,
            "slow {slow:?}, fast {fast:?}"
        );
    }
}

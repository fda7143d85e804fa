//! A panic on any thread ends the process.

use std::{
    backtrace::{Backtrace, BacktraceStatus},
    cell::Cell,
    panic::{self, AssertUnwindSafe},
    process, thread,
};

use crate::log;

thread_local! {
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

/// From now on a panic is logged, and aborts the process. An exit would run the destructors of a
/// database that other threads still use.
pub fn abort_on_panic() {
    panic::set_hook(Box::new(|info| {
        if IS_CONTAINED.get() {
            return;
        }

        let thread = thread::current();
        log::write_line(&format!(
            "FATAL: this process ends, because its thread {} {info}",
            thread.name().unwrap_or("without a name")
        ));
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            log::write_line(&backtrace.to_string());
        }

        log::flush();
        process::abort();
    }));
}

/// Returns `None` if `read` panics. Only for a library that panics on a damaged file, and whose
/// state the caller then discards.
pub fn contain<T>(read: impl FnOnce() -> T) -> Option<T> {
    let was_contained = IS_CONTAINED.replace(true);
    let result = panic::catch_unwind(AssertUnwindSafe(read));
    IS_CONTAINED.set(was_contained);
    result.ok()
}

#[cfg(test)]
mod tests {
    use std::{env, os::unix::process::ExitStatusExt as _, process::Command};

    use super::*;

    const SIGABRT: i32 = 6;
    const CHILD: &str = "IS_THE_CHILD_THAT_PANICS";

    #[test]
    fn task_panic_exits_with_a_message() {
        if env::var_os(CHILD).is_some() {
            panic_in_a_task();
        }

        let mut child = Command::new("sh");
        child
            .args(["-c", "ulimit -c 0 && exec \"$0\" task_panic_exits"])
            .arg(env::current_exe().unwrap())
            .env(CHILD, "1");
        let output = child.output().unwrap();

        let log = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.signal(), Some(SIGABRT), "{log}");
        assert!(
            log.contains("FATAL")
                && log.contains("a broken invariant")
                && !log.contains("a damaged file"),
            "{log}"
        );
    }

    fn panic_in_a_task() {
        log::init("off").unwrap();
        abort_on_panic();
        assert_eq!(contain(|| panic!("a damaged file")), None::<()>);

        let runtime = tokio::runtime::Runtime::new().unwrap();
        drop(runtime.block_on(runtime.spawn(async { panic!("a broken invariant") })));
        process::exit(0);
    }
}

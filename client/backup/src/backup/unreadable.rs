//! The old objects that the storage did not give in one run. They fail the run only at its end, so
//! that they keep nothing new out of the backup.

use std::{
    io,
    time::{Duration, Instant},
};

/// Once failed reads have taken this long, a run reads no more old objects.
const FAILURE_TIME_MAX: Duration = Duration::from_mins(1);

#[derive(Debug, Default)]
pub(super) struct UnreadableObjects {
    names: Vec<String>,
    first_error: Option<io::Error>,
    time_lost: Duration,
}

impl UnreadableObjects {
    /// Returns `None` if the read fails, or is not tried after earlier failures.
    pub(super) fn attempt<T>(
        &mut self,
        name: &str,
        read: impl FnOnce() -> io::Result<T>,
    ) -> Option<T> {
        if self.time_lost > FAILURE_TIME_MAX {
            return None;
        }

        let began = Instant::now();
        match read() {
            Ok(content) => Some(content),
            Err(error) => {
                self.time_lost += began.elapsed();
                self.names.push(name.to_owned());
                self.first_error.get_or_insert(error);
                None
            }
        }
    }

    /// Returns their names and the first error, if there are any.
    pub(super) fn finish(self) -> Option<(Vec<String>, io::Error)> {
        Some((self.names, self.first_error?))
    }
}

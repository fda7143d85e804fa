//! Refuses a period that holds no time. A query of it would "prove" that nothing happened.

use clap::{ArgMatches, error::ErrorKind};
use proofline_views::lineage::WindowBound;

/// The options that begin and end a period, in every command that has them.
const BOUNDS: [(&str, &str); 2] = [("from", "to"), ("happened_from", "happened_to")];

/// Checks the innermost command. A window of indexes may be empty: a script that polls asks for one.
pub(crate) fn check(matches: &ArgMatches) -> Result<(), clap::Error> {
    if let Some((_, inner)) = matches.subcommand() {
        return check(inner);
    }

    let time = |name: &str| {
        let text = matches.try_get_raw(name).ok()??.next()?.to_str()?;
        match text.parse().ok()? {
            WindowBound::UnixNs(unix_ns) => Some(unix_ns),
            WindowBound::Index(_) => None,
        }
    };

    for (from, to) in BOUNDS {
        // The end is read first, so that two equal relative times leave nothing between them.
        if let Some((to_ns, from_ns)) = time(to).zip(time(from))
            && to_ns <= from_ns
        {
            let message = format!(
                "--{to} must be after --{from}. It is excluded, so for one day give the next day\n"
            );
            return Err(clap::Error::raw(
                ErrorKind::ValueValidation,
                message.replace('_', "-"),
            ));
        }
    }
    Ok(())
}

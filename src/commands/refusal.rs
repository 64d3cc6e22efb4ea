//! How a command refuses a call.

use std::fmt::Arguments;

use netdb_server::failure::Failure;

/// Returns the failure with this line, which is written as for `format!` and begins with its code.
macro_rules! bail {
    ($($line:tt)+) => {
        return Err($crate::refusal::failure(format_args!($($line)+)))
    };
}
pub(crate) use bail;

/// The failure with this line. A constant line is not copied.
pub(crate) fn failure(line: Arguments<'_>) -> Failure {
    match line.as_str() {
        Some(constant) => Failure::new(constant),
        None => Failure::new(line.to_string()),
    }
}

//! Lines and errors for the operator, with the arguments of `format!`.

/// Prints a line to standard output, and returns whether that has failed.
macro_rules! say {
    ($($text:tt)+) => { $crate::cli::remote::say(&format!($($text)+)) };
}

/// The error for an invalid request of the operator.
macro_rules! usage {
    ($($text:tt)+) => { $crate::cli::failure::ExitError::usage(format!($($text)+)) };
}

/// The error for a failure while running.
macro_rules! broken {
    ($($text:tt)+) => { $crate::cli::failure::ExitError::broken(format!($($text)+)) };
}

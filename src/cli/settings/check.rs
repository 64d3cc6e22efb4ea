//! `netdb start --check`: the settings that would apply, and the source of each.

use netdb::config::{KNOBS, Shape};

use super::StartSettings;
use crate::cli::failure::ExitError;
use crate::cli::remote::say;

/// Prints the settings of the node, and does not start it.
///
/// # Errors
/// If the output cannot be written.
pub fn check(plan: &StartSettings) -> Result<u8, ExitError> {
    let sources = &plan.settings.sources;
    for knob in KNOBS {
        // A setting has no line if another setting has replaced it.
        if !sources.decide(knob.key) && knob.shape != Shape::Secret {
            say(&format!("{} = {}  (default)", knob.key, knob.default))?;
        }
        for given in sources.iter().filter(|given| given.key == knob.key) {
            say(&format!("{} = {}  ({})", knob.key, given.text, given.place))?;
        }
    }
    for warning in &plan.warnings {
        say(&format!("warning: {warning}"))?;
    }
    Ok(0)
}

//! `netdb start --check`: the settings that would apply, and the source of each.

use netdb::config::{KNOBS, Knob, Shape, Sources};

use super::StartSettings;
use crate::cli::failure::ExitError;
use crate::cli::remote::say;

/// Prints the settings of the node, and does not start it.
///
/// # Errors
/// If the output cannot be written.
pub fn check(plan: &StartSettings) -> Result<u8, ExitError> {
    for knob in KNOBS {
        for line in lines(knob, &plan.settings.sources) {
            say(&line)?;
        }
    }
    for warning in &plan.warnings {
        say(&format!("warning: {warning}"))?;
    }
    Ok(0)
}

/// The lines about one setting; none if another setting has replaced it.
fn lines(knob: &Knob, sources: &Sources) -> Vec<String> {
    let line = |value: &str, from: &str| format!("{} = {value}  ({from})", knob.key);
    if !sources.decide(knob.key) {
        return match knob.shape {
            Shape::Secret => Vec::new(),
            _ => vec![line(knob.default, "default")],
        };
    }
    let given = sources.iter().filter(|given| given.key == knob.key);
    given
        .map(|given| line(&given.text, &given.place.to_string()))
        .collect()
}

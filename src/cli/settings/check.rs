//! `netdb start --check`: the settings that would apply, and the source of each.

use netdb_config::{KNOBS, Listen, Shape, Storage};

use super::StartSettings;
use crate::cli::failure::Result;

/// Prints the settings of the node, and does not start it.
///
/// # Errors
/// If the output cannot be written.
pub fn check(plan: &StartSettings) -> Result<u8> {
    let sources = &plan.settings.sources;
    for knob in KNOBS {
        // A setting has no line if another setting has replaced it.
        if !sources.decide(knob.key) && knob.shape != Shape::Secret && !plan.is_redis {
            say!("{} = {}  (default)", knob.key, knob.default)?;
        }
        for given in sources.iter().filter(|given| given.key == knob.key) {
            say!("{} = {}  ({})", knob.key, given.text, given.place)?;
        }
    }
    if plan.is_redis {
        let config = &plan.config;
        let at = |listen: &Listen| match listen {
            Listen::At(address) => address.to_string(),
            Listen::Auto | Listen::Off => "off".to_owned(),
        };
        let data = match &config.storage {
            Storage::Directory(path) => path.display().to_string(),
            Storage::DefaultDirectory | Storage::Memory => "memory".to_owned(),
        };
        let is_protected = config.client_access.protected_mode;
        say!(
            "as redis-server: client {}, listen {}, data {data}, protected_mode {is_protected}",
            at(&config.client),
            at(&config.listen)
        )?;
    }
    for note in &plan.notes {
        say!("note: {note}")?;
    }
    for warning in &plan.warnings {
        say!("warning: {warning}")?;
    }
    Ok(0)
}

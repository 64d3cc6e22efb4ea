//! A row of the table.

use super::{KNOBS, Settings};
use crate::given::Shape;
use crate::value::ValueError;

/// One setting.
#[derive(Clone, Copy, Debug)]
pub struct Knob {
    /// Its name, as in the configuration file.
    pub key: &'static str,
    /// Its name as a flag, without the leading dashes.
    pub flag: &'static str,
    /// The form of its values.
    pub shape: Shape,
    /// The default, as shown in the help.
    pub default: &'static str,
    /// Its meaning, in full sentences.
    pub help: &'static str,
    /// Parses the text of one value and stores it in the layer.
    pub set: fn(&mut Settings, &str) -> Result<(), ValueError>,
}

impl Knob {
    /// The setting with this key.
    pub fn by_key(key: &str) -> Option<&'static Self> {
        KNOBS.iter().find(|knob| knob.key == key)
    }

    /// The name of its environment variable.
    pub fn variable(&self) -> String {
        format!("NETDB_{}", self.key.to_ascii_uppercase())
    }
}

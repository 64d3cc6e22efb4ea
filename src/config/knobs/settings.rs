//! Combines the settings of several sources into one [`Config`].
//!
//! A [`Settings`] has the values from one source: flags, environment or file. All of them are
//! optional. If a source does not set a value, the next one is used: flags, then environment, then
//! file, then defaults. This module reads no flags, variables or files itself: the caller passes
//! their text, and also reads key files.

use std::num::NonZeroU64;
use std::path::{Path, PathBuf};

use netdb_core::eviction::DataLimits;
use thiserror::Error;

use super::{KNOBS, Knob, Settings};
use crate::Config;
use crate::given::{Given, Place, Shape, shown, unquoted};
use crate::nearest::nearest;
use crate::password::{Password, PasswordSource};
use crate::redis_names::netdb_way;
use crate::secret::{KeySource, Secret};
use crate::value::{self, ValueError};

/// Why settings are not accepted: one line with the error and what would be valid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SettingError {
    /// A value is not valid.
    #[error("{place} {value} {problem}")]
    Value {
        /// Where it was written.
        place: Place,
        /// The value, quoted and shortened; a placeholder for secrets.
        value: String,
        /// What is wrong with it.
        problem: ValueError,
    },
    /// The file has a key that is not a known setting.
    #[error("{}: unknown key {}{}", shown(&file.to_string_lossy()), quoted(key), meant(key))]
    UnknownKey {
        /// The file.
        file: PathBuf,
        /// The key.
        key: String,
    },
    /// The file is not valid TOML.
    #[error("{}:{line}:{column}: {problem}", shown(&file.to_string_lossy()))]
    Syntax {
        /// The file.
        file: PathBuf,
        /// The line, counted from 1.
        line: usize,
        /// The column in characters, counted from 1.
        column: usize,
        /// The parser's message.
        problem: String,
    },
}

impl Settings {
    /// Reads the flags: for each setting its values in the given order; none for a switch.
    ///
    /// # Errors
    /// [`SettingError::Value`] for the first value that is not valid.
    pub fn from_flags<'a>(
        given: impl IntoIterator<Item = (&'static Knob, &'a [String])>,
    ) -> Result<Self, SettingError> {
        let mut settings = Self::default();
        for (knob, values) in given {
            if knob.shape == Shape::Switch {
                settings.read(knob, Place::Flag(knob.flag), "true")?;
            }
            for value in values {
                settings.read(knob, Place::Flag(knob.flag), value)?;
            }
        }
        Ok(settings)
    }

    /// Reads the environment. Empty variables are ignored. Quotes around a value, which some files
    /// of variables leave there, are removed if the value is valid only without them.
    ///
    /// # Errors
    /// [`SettingError::Value`] for the first value that is not valid.
    pub fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Result<Self, SettingError> {
        let mut settings = Self::default();
        for knob in KNOBS {
            let name = knob.variable();
            let Some(text) = variable(&name).filter(|text| !text.is_empty()) else {
                continue;
            };
            let means_something = |text: &str| (knob.set)(&mut Self::default(), text).is_ok();
            let inner =
                unquoted(&text).filter(|inner| !means_something(&text) && means_something(inner));
            settings.read(knob, Place::Variable(name), inner.unwrap_or(&text))?;
        }
        Ok(settings)
    }

    /// Sets a value that a client of the running node has given.
    pub fn set(&mut self, knob: &Knob, text: &str) -> Result<(), ValueError> {
        (knob.set)(self, text)
    }

    /// The settings of eviction among these.
    pub fn data_limits(&self) -> DataLimits {
        DataLimits {
            maxmemory: self.maxmemory,
            policy: self.maxmemory_policy,
            databases: self.database_limits,
        }
    }

    /// Reads one value of one setting into this layer.
    #[doc(hidden)]
    pub fn read(&mut self, knob: &Knob, place: Place, text: &str) -> Result<(), SettingError> {
        let before = self.clone();
        let hidden = || "(hidden)".to_owned();
        let is_secret = knob.shape == Shape::Secret;
        let set = (knob.set)(self, text).and_then(|()| match self.sources.rival(knob.key) {
            Some(rival) if *self != before => Err(conflict(rival, &place)),
            _ => Ok(()),
        });
        set.map_err(|problem| SettingError::Value {
            value: if is_secret { hidden() } else { quoted(text) },
            problem,
            place: place.clone(),
        })?;
        if *self != before {
            self.sources.add(Given {
                key: knob.key,
                text: if is_secret { hidden() } else { shown(text) },
                doubt: doubt(knob.shape, &place, text),
                place,
            });
        }
        Ok(())
    }

    /// Makes the configuration. Settings without a value get their default. `read_key` reads a file
    /// with a cluster key, or with the password if that was not read before.
    ///
    /// # Errors
    /// Those of `read_key`.
    pub fn into_config<E>(
        mut self,
        read_key: impl FnMut(&Path) -> Result<Secret, E>,
    ) -> Result<Config, E> {
        let mut config = Config::default();
        self.apply(&mut config, read_key)?;
        Ok(config)
    }

    /// Moves values to `config`. Those that only the program uses, such as `log`, stay here.
    fn apply<E>(
        &mut self,
        config: &mut Config,
        mut read_key: impl FnMut(&Path) -> Result<Secret, E>,
    ) -> Result<(), E> {
        for (source, key) in [
            (&mut self.cluster_key, &mut config.cluster_key),
            (
                &mut self.previous_cluster_key,
                &mut config.previous_cluster_key,
            ),
        ] {
            match source.take() {
                None => {}
                Some(KeySource::Inline(secret)) => *key = Some(secret),
                Some(KeySource::File(path)) => *key = Some(read_key(&path)?),
            }
        }
        config.client_access.password = match self.password.take() {
            None => config.client_access.password,
            Some(PasswordSource::Inline(password)) => Some(password),
            Some(PasswordSource::File(path)) => Some(Password::hashed(&read_key(&path)?.0)),
        };
        if let Some(rate) = self.sync_rate.take().and_then(NonZeroU64::new) {
            config.sync_rate = rate;
        }
        config.server.is_write_chosen |= self.write.is_some();
        self.move_to(config);
        Ok(())
    }

    /// Changes the setting with this key in `config`, for a program that embeds a node.
    ///
    /// # Errors
    /// What is wrong, in words that continue the key. They never contain `text`, which may be secret.
    pub fn change(config: &mut Config, key: &str, text: &str) -> Result<(), String> {
        let knob = Knob::by_key(key).ok_or_else(|| format!("is unknown{}", meant(key)))?;
        let mut one = Self::default();
        one.set(knob, text).map_err(|problem| problem.to_string())?;
        if one.apply(config, |_| Err(())).is_err() || one != Self::default() {
            return Err("is a setting of the netdb program, not of an embedded node".to_owned());
        }
        Ok(())
    }
}

/// The error if one source also sets `rival`, which is named in the form of that source.
fn conflict(rival: &str, place: &Place) -> ValueError {
    ValueError::Conflict(match (place, Knob::by_key(rival)) {
        (Place::Flag(_), Some(knob)) => format!("--{}", knob.flag),
        (Place::Variable(_), Some(knob)) => knob.variable(),
        _ => rival.to_owned(),
    })
}

/// How a value was understood, if the operator may have meant something else.
fn doubt(shape: Shape, place: &Place, text: &str) -> Option<String> {
    match (shape, place) {
        (Shape::Value("DURATION"), _) => {
            let ms = value::number(text, 1, u64::MAX).ok()?;
            Some(format!(
                "is in milliseconds; write {ms}ms, or {ms}s for seconds"
            ))
        }
        // Code that opens a path tries it with and without the quotes.
        (Shape::Value("DIR" | "FILE"), _) => None,
        (_, Place::Variable(_)) => unquoted(text).map(|_| {
            "has quotes around it, which count as a part of it; write it without them".to_owned()
        }),
        _ => None,
    }
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", shown(text))
}

fn meant(key: &str) -> String {
    if let Some(way) = netdb_way(key) {
        return format!("; {way}");
    }
    let file_keys = KNOBS.iter().filter(|knob| knob.shape != Shape::Secret);
    let word = key.replace('-', "_");
    match nearest(&word, file_keys.map(|knob| knob.key)) {
        Some(near) => format!("; did you mean \"{near}\"?"),
        None => "; 'netdb start --help' lists the settings".to_owned(),
    }
}

#[cfg(test)]
mod tests;

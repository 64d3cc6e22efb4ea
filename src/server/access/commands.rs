//! Which commands a user may run, in Redis's rules: `+get`, `-@dangerous`, `+config|get`.

use crate::spec::{CommandTable, RowSet};

/// There is no command or category of that name.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct UnknownCommand;

/// The commands that a user may run: the last rule that speaks of a command decides.
#[derive(Clone, Debug)]
pub(super) struct CommandRules {
    pub(super) table: &'static CommandTable,
    /// The first is `+@all` or `-@all`. None of them is without effect.
    rules: Vec<String>,
    allowed: RowSet,
}

/// What is allowed follows from the rules, and a server has one table.
impl PartialEq for CommandRules {
    fn eq(&self, other: &Self) -> bool {
        self.rules == other.rules
    }
}

impl Eq for CommandRules {}

impl CommandRules {
    pub(super) fn all(table: &'static CommandTable) -> Self {
        Self::of(table, vec!["+@all".to_owned()])
    }

    pub(super) fn none(table: &'static CommandTable) -> Self {
        Self::of(table, vec!["-@all".to_owned()])
    }

    fn of(table: &'static CommandTable, rules: Vec<String>) -> Self {
        let mut allowed: RowSet = Vec::new();
        for rule in &rules {
            let (sign, name) = rule.split_at(1);
            let rows = table.rows_named(name).map_or(&[][..], Vec::as_slice);
            allowed.resize(allowed.len().max(rows.len()), 0);
            for (allowed, word) in allowed.iter_mut().zip(rows) {
                match sign {
                    "+" => *allowed |= word,
                    _ => *allowed &= !word,
                }
            }
        }
        Self {
            table,
            rules,
            allowed,
        }
    }

    /// Whether the row of that number may run.
    pub(super) fn allow(&self, row: usize) -> bool {
        let word = self.allowed.get(row / 64);
        word.is_some_and(|word| word >> (row % 64) & 1 == 1)
    }

    /// Whether all commands may run, also those of later releases.
    pub(super) fn are_all(&self) -> bool {
        self.rules == ["+@all"]
    }

    pub(super) fn are_none(&self) -> bool {
        self.allowed.iter().all(|word| *word == 0)
    }

    /// Adds a rule: a sign and a name in lower case. Earlier rules that it makes void are forgotten.
    pub(super) fn add(&mut self, rule: String) -> Result<(), UnknownCommand> {
        let table = self.table;
        let rows_of = |rule: &str| table.rows_named(rule.get(1..).unwrap_or_default());
        let meant = rows_of(&rule).ok_or(UnknownCommand)?;
        let is_void = |earlier: &String| {
            let rows = rows_of(earlier).into_iter().flatten();
            rows.zip(meant).all(|(row, meant)| row & !meant == 0)
        };
        let mut rules = std::mem::take(&mut self.rules);
        rules.retain(|earlier| !is_void(earlier));
        if rules.is_empty() {
            *self = Self::of(table, vec![rule]);
            return Ok(());
        }
        let before = Self::of(table, rules.clone());
        rules.push(rule);
        let after = Self::of(table, rules);
        *self = if before.allowed == after.allowed {
            before
        } else {
            after
        };
        Ok(())
    }

    /// The commands that both allow.
    pub(super) fn and(&self, other: &Self) -> Self {
        if self == other || other.are_all() {
            return self.clone();
        }
        if self.are_all() {
            return other.clone();
        }
        let mut both = Self::none(self.table);
        for (number, (_, name)) in self.table.rows().enumerate() {
            if self.allow(number) && other.allow(number) {
                // The name is one of the table.
                let _ = both.add(format!("+{name}"));
            } else if both.allow(number) {
                let _ = both.add(format!("-{name}"));
            }
        }
        both
    }

    /// The rules as one text.
    pub(super) fn text(&self) -> String {
        self.rules.join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::sample::TABLE;

    fn rules(words: &str) -> CommandRules {
        let mut rules = CommandRules::none(&TABLE);
        for word in words.split_whitespace() {
            rules.add(word.to_owned()).unwrap();
        }
        rules
    }

    fn allows(rules: &CommandRules, name: &str) -> bool {
        let mut rows = TABLE.rows();
        rules.allow(rows.position(|(_, known)| known == name).unwrap())
    }

    #[test]
    fn the_last_rule_that_speaks_of_a_command_decides() {
        let some = rules("+@read -get +config|get +set");
        for (name, is_allowed) in [
            ("mget", true),
            ("get", false),
            ("config|get", true),
            ("config|set", false),
            ("set", true),
            ("del", false),
        ] {
            assert_eq!(allows(&some, name), is_allowed, "{name}");
        }
        assert!(allows(&rules("+config"), "config|set"));
    }

    #[test]
    fn rules_without_effect_are_not_kept() {
        for (words, text) in [
            ("", "-@all"),
            ("+@all", "+@all"),
            ("+get +get", "-@all +get"),
            ("+get -get", "-@all"),
            ("+@all -@write +@write", "+@all"),
            ("+@all -set +set", "+@all"),
            ("+set +@write -@all +get", "-@all +get"),
            ("+config|get +config", "-@all +config"),
            ("+@all -config|set", "+@all -config|set"),
        ] {
            assert_eq!(rules(words).text(), text, "{words}");
        }
        let mut some = rules("+get");
        assert_eq!(some.add("+nosuch".to_owned()), Err(UnknownCommand));
        assert_eq!(some.text(), "-@all +get");
    }

    #[test]
    fn two_sets_of_rules_allow_together_what_each_allows() {
        for (a, b) in [
            ("+@all", "+get"),
            ("+@read +@write", "+@all -@dangerous"),
            ("+config|get +get", "+config -get"),
            ("+get", "+set"),
        ] {
            let (a, b) = (rules(a), rules(b));
            let both = a.and(&b);
            for number in 0..TABLE.rows().count() {
                assert_eq!(both.allow(number), a.allow(number) && b.allow(number));
            }
            assert_eq!(both.allowed, b.and(&a).allowed);
        }
    }
}

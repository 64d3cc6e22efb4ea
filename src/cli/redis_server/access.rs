//! The directive `user`, which says who may do what.

use std::sync::Arc;

use netdb_config::Password;

use super::directives::Directive;
use crate::cli::failure::Result;
use crate::cli::settings::StartSettings;
use crate::cli::settings::live::AclFile;

/// Gives a start the users of these directives.
pub fn add_users(plan: &mut StartSettings, users: &[Directive]) -> Result {
    let Some(first) = users.first() else {
        return Ok(());
    };
    let lines = users.iter().map(|user| {
        let words = Vec::from_iter(user.values.iter().map(|word| hashed(word)));
        format!("user {}\n", words.join(" "))
    });
    let file = AclFile::of_lines(String::from_iter(lines))
        .map_err(|why| first.refused(format!("user {why}")))?;
    if plan.aclfile.replace(Arc::new(file)).is_some() {
        return Err(first.refused("users are either here or in an aclfile"));
    }
    Ok(())
}

/// A rule for a file of users, which has no quotes: a password with blanks becomes its hash.
fn hashed(rule: &str) -> String {
    let hash = |password: &str| Password::hashed(password.as_bytes()).hex();
    match rule
        .split_at_checked(1)
        .filter(|_| rule.contains(char::is_whitespace))
    {
        Some((">", password)) => format!("#{}", hash(password)),
        Some(("<", password)) => format!("!{}", hash(password)),
        _ => rule.to_owned(),
    }
}

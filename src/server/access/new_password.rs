//! A password that the operator has changed since the node's last start. It holds on this node from its
//! first client on, and becomes the cluster's as soon as that can be written.

use netdb_config::Password;
use parking_lot::Mutex;

use super::user::User;

#[derive(Debug, Default)]
pub(super) struct NewPassword(pub(super) Mutex<Option<Password>>);

impl NewPassword {
    /// Gives it to the user `default`, in place of his others.
    pub(super) fn give_to(&self, default: &mut User) {
        if let Some(password) = *self.0.lock() {
            default.has_no_password = false;
            default.passwords = [password].into_iter().collect();
        }
    }
}

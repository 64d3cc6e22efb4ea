//! A password that the operator has changed since the node's last start. It holds on this node from its
//! first client on, and becomes the cluster's as soon as that can be written.

use netdb_config::Password;
use parking_lot::Mutex;

use super::user::User;

#[derive(Debug, Default)]
pub(super) struct NewPassword(Mutex<Option<Password>>);

impl NewPassword {
    /// Gives it to the user `default`, in place of his others.
    pub(super) fn give_to(&self, default: &mut User) {
        if let Some(password) = self.get() {
            default.set_password(Some(password));
        }
    }

    pub(super) fn get(&self) -> Option<Password> {
        *self.0.lock()
    }

    pub(super) fn set(&self, password: Option<Password>) {
        *self.0.lock() = password;
    }
}

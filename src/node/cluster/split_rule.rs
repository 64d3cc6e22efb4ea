//! Changes who decides while the cluster is split.

use netdb_core::machine::Now;
use netdb_core::placement::{RosterError, SplitRule};
use netdb_replication::{Call, Effect};

use super::local_member::LocalMember;
use crate::data::Data;

impl LocalMember {
    /// States the rule. Returns whether that is news.
    fn set_split_rule(&mut self, rule: SplitRule) -> Result<bool, RosterError> {
        // A node that is no member may not have heard of the latest change, which would win.
        if self.phase().is_none() {
            return Err(RosterError::NotMember(self.me));
        }
        if self.roster().split_rule() == rule {
            return Ok(false);
        }
        self.memory.roster.set_split_rule(rule)?;
        self.changed();
        Ok(true)
    }
}

impl Data {
    /// Sets for the whole cluster who decides while it is split. Members that cannot be reached now
    /// follow the former rule until they hear of this one.
    ///
    /// # Errors
    /// This node is no member yet, or the roster is full. The rule stays as it was.
    pub fn set_split_rule(
        &self,
        now: Now,
        rule: SplitRule,
        effects: &mut Vec<Effect>,
    ) -> Result<(), RosterError> {
        let is_news = self.local_member.lock().set_split_rule(rule)?;
        if is_news {
            self.place_changed(&mut Call::new(now, effects), &[SplitRule::ID]);
        }
        Ok(())
    }
}

//! Counters of the membership machine.

use crate::counters::counters;

counters! {
    /// Counters since the machine was made. They only grow.
    pub struct Stats {
        /// Packets received, of any kind.
        packets_in,
        /// Packets sent, of any kind.
        packets_out,
        /// HELLOs received.
        hellos_in,
        /// HELLOs sent to seeds, to known members, and to processes with a disputed name.
        knocks,
        /// WELCOMEs that answered a HELLO of this node.
        welcomes_in,
        /// REFUSEDs that answered a HELLO of this node.
        refusals_in,
        /// HELLOs that this node refused.
        refusals_out,
        /// SWIM messages received.
        swim_in,
        /// SWIM messages sent.
        swim_out,
        /// Pages of the member list received.
        rosters_in,
        /// Requests for the member list sent.
        roster_asks,
        /// Probes of this node that neither the member nor its helpers answered.
        suspicions,
        /// Members that this node itself declared failed.
        verdicts,
        /// Failure declarations dropped because the suspicion had been refuted.
        verdicts_dropped,
        /// Failure declarations postponed because this node itself was stalled or starved.
        verdicts_postponed,
        /// Notices sent to suspects.
        notices,
        /// Suspicions of other members that they refuted in reply to a notice of this node.
        refutations,
        /// Suspicions of this node that it refuted after a notice.
        refuted_self,
        /// Renewals of this node's identity, after a failure declaration or an earlier start.
        renewals,
        /// Members that left on purpose.
        departures,
        /// Identities added from node facts.
        heard_applied,
        /// Detected stalls of the driver.
        stalls,
        /// Rejected: an invalid identity (id, generation, bump or address).
        rejected_identity,
        /// Rejected: bytes that are not a SWIM message.
        rejected_malformed,
        /// Rejected: a reply that matches no request of this node.
        rejected_unasked,
        /// Rejected: more entries or bytes than a packet may have.
        rejected_oversize,
        /// Rejected: news about members above the maximum number of members.
        rejected_full,
        /// Rejected: a packet that wrongly uses this node's name, or is meant for another node.
        rejected_own_name,
        /// Rejected: a packet of a process that was not admitted.
        rejected_stranger,
        /// Rejected: a request to renew the identity too soon after the last renewal.
        rejected_renewal,
        /// Dropped: news about this node's name with another identity.
        dropped_own_news,
        /// Errors that the SWIM implementation returned.
        swim_errors,
    }
}

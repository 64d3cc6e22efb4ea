//! How a node's table of users follows the cluster's.
//!
//! A member that changes a user makes all reachable members read that user before it answers. A
//! node gets the changes that it has missed with its next lease, and by asking the members after a
//! start and every minute.

use std::sync::Arc;
use std::time::Duration;

use netdb_config::Password;
use netdb_config::log::{debug, info};
use netdb_node::request::RequestError;
use netdb_runtime::{Handle, aside};
use tokio::time::{Instant, sleep, timeout};

use super::file::adopt_edits;
use super::identity::UserSource;
use super::records::{self, UserVersions};
use super::sessions::end_sessions;
use super::table::require_password;
use crate::failure::Failure;
use crate::mirror::{READ_MAX, is_nowhere};
use crate::state::ServerState;
use crate::survey::question::{MemberQuestion, answers_of};

/// How often the members are asked without a notice of a change: some may have been out of reach.
const READ_EVERY: Duration = Duration::from_secs(60);

/// Pause after the users could not be read or founded.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Pause between two attempts to learn the users while clients or readiness wait for them.
pub(super) const ASK_AGAIN: Duration = Duration::from_millis(10);

/// Keeps the table of users up to date for as long as the server runs, and ends the connections of
/// users who are gone.
pub async fn follow(node: Handle, shared: Arc<ServerState>) {
    loop {
        let is_settled = refresh(&node, &shared).await.unwrap_or_else(|error| {
            debug!(%error, "the cluster's users cannot be read now");
            false
        });
        let pause = if shared.access.doubt.holds_clients() {
            ASK_AGAIN
        } else if is_settled {
            READ_EVERY
        } else {
            RETRY_PAUSE
        };
        let next_refresh = Instant::now() + pause;
        let left = || next_refresh.saturating_duration_since(Instant::now());
        // A settled node applies a change without asking the members, which would read all users.
        while shared.access.mirror.next_change(left()).await && is_settled {
            if catch_up(&node, &shared).await != Ok(UserSource::Established) {
                break;
            }
        }
    }
}

/// Holds the node's readiness back while its clients would get `LOADING` for lack of the users. A member
/// that has lost its disk is an owner at once, and may know a primary before it can read them.
pub(crate) async fn await_users(node: Handle, shared: Arc<ServerState>) {
    node.lifecycle().set_awaits_users(true);
    while is_nowhere(&node) || shared.access.awaits_users(&node) {
        sleep(ASK_AGAIN).await;
    }
    node.lifecycle().set_awaits_users(false);
}

/// Reads the users again. Returns false while logins would have to be checked again.
async fn refresh(node: &Handle, shared: &ServerState) -> Result<bool, RequestError> {
    if is_nowhere(node) {
        return Ok(false);
    }
    let access = &shared.access;
    // Apply the local changes first, because other members may take long to answer.
    let source = catch_up(node, shared).await?;
    let reach = node.requests().system_reach();
    let is_asked = access.mirror.ask_others(node, UserVersions::merge).await?;
    let mut all = access.remake(source);
    if is_asked && !access.doubt.is_over() {
        // Only after `remake`: the clients that this admits must find the new table.
        access.doubt.asked(reach);
        all = access.remake(source);
    }
    end_sessions(shared);
    if !is_asked || access.doubt.holds_clients() {
        return Ok(false);
    }
    let is_founded = access.found_file(node).await?;
    let new_password = *access.new_password.lock();
    if is_founded && new_password.is_some() {
        adopt_password(node, shared, new_password).await;
        return Ok(false);
    }
    if is_founded && adopt_edits(node, shared).await {
        return Ok(false);
    }
    if is_founded {
        access.found(node, &all).await?;
    }
    for (name, versions) in &all {
        records::forget(node, name, versions.stored(shared.table)).await?;
    }
    Ok(is_founded && access.users().is_final())
}

/// Tries to give the cluster a password that has changed since this node's last start.
async fn adopt_password(node: &Handle, shared: &ServerState, password: Option<Password>) {
    if let Err(failure) = require_password(node, shared, password).await {
        return debug!(
            why = failure.line(),
            "the new password is not on all members yet"
        );
    }
    *shared.access.new_password.lock() = None;
    if let Some(program) = node.settings().program() {
        aside(true, || program.record_password());
    }
    info!("the password has changed since the last start, and is now that of the cluster");
}

/// Puts the changes of users into effect that have come to this node. Returns their source.
pub(super) async fn catch_up(
    node: &Handle,
    shared: &ServerState,
) -> Result<UserSource, RequestError> {
    // Clients come in as soon as the users are known, and must find their databases.
    node.requests().learn_database_order().await?;
    let source = UserSource::of(node);
    if source != shared.access.users().source() {
        // The users of an older cluster count before any of their records has come to this node.
        shared.access.mirror.changed(None);
    }
    let reported = shared.access.mirror.reported();
    shared.access.mirror.read_stale(node).await?;
    shared.access.remake(source);
    end_sessions(shared);
    shared.access.mirror.note_applied(reported);
    Ok(source)
}

/// Puts the changes of users into effect for which commands wait. The commands go on even if that fails.
pub(crate) async fn apply_reported(node: &Handle, shared: &ServerState) {
    let mirror = &shared.access.mirror;
    if !mirror.is_behind() {
        return;
    }
    let _alone = shared.access.applying.lock().await;
    let reported = mirror.reported();
    if mirror.is_behind() && !is_nowhere(node) {
        _ = timeout(READ_MAX, catch_up(node, shared)).await;
    }
    mirror.note_applied(reported);
}

/// Has every reachable member put the changes into effect that it has confirmed.
pub(super) async fn spread(node: &Handle) -> Result<(), Failure> {
    let Some(survey) = MemberQuestion::Users.send(node) else {
        return Ok(());
    };
    let result = survey.result().await;
    answers_of(&result)?;
    match result.late {
        0 => Ok(()),
        late => Err(Failure::new(format!(
            "TIMEOUT the user is changed, but {late} of the members did not confirm the change \
             within {:?}",
            result.waited
        ))),
    }
}

/// What a member does when another one spreads a change.
///
/// # Errors
/// This node serves clients by an older table.
pub(crate) async fn adopt_change(node: &Handle, shared: &ServerState) -> Result<(), RequestError> {
    if is_nowhere(node) {
        return Ok(());
    }
    let read = catch_up(node, shared).await;
    match shared.access.users().source() {
        // A node that is still joining serves nobody.
        UserSource::Settings => Ok(()),
        UserSource::Provisional | UserSource::Established => read.map(drop),
    }
}

//! Puts a change of users into effect, here and on the other members.

use netdb_node::request::RequestError;
use netdb_runtime::{Handle, SystemData};

use super::identity::UserSource;
use super::sessions::end_sessions;
use crate::failure::Failure;
use crate::state::ServerState;
use crate::survey::question::{MemberQuestion, answers_of};

/// Puts the changes of users into effect that have come to this node.
pub(super) async fn catch_up(node: &Handle, shared: &ServerState) -> Result<(), RequestError> {
    // Clients come in as soon as the users are known, and must find their databases.
    node.requests().learn_database_order().await?;
    let source = UserSource::of(node);
    shared.access.mirror.read_stale(node).await?;
    shared.access.remake(source);
    end_sessions(shared);
    Ok(())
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
            "TIMEOUT the user is changed, but {late} of the members did not say within {:?} that \
             it holds there",
            result.waited
        ))),
    }
}

/// What a member does when another one spreads a change.
///
/// # Errors
/// This node serves clients by an older table.
pub(crate) async fn adopt_change(node: &Handle, shared: &ServerState) -> Result<(), RequestError> {
    if node.requests().system_data() == SystemData::Nowhere {
        return Ok(());
    }
    let read = catch_up(node, shared).await;
    match shared.access.users().source() {
        // A node that is still joining serves nobody.
        UserSource::Settings => Ok(()),
        UserSource::Provisional | UserSource::Established => read,
    }
}

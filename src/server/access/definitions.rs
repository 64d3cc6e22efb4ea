//! Whether clients have stored anything on a node apart from keys.

use netdb_node::request::RequestError;
use netdb_runtime::Handle;

use super::records::{UserMirror, UserRecord};
use crate::mirror::SystemMirror;
use crate::scripts::records::FunctionLibrary;
use crate::spec::CommandTable;

/// Whether this node's copy has functions, or users other than those of its settings.
///
/// # Errors
/// The copy cannot be read.
pub async fn has_definitions(
    table: &'static CommandTable,
    node: &Handle,
) -> Result<bool, RequestError> {
    let users = UserMirror::read_copy(node).await?;
    let libraries = SystemMirror::<FunctionLibrary>::read_copy(node).await?;
    let mut users = users
        .values()
        .filter_map(|it| it.stored(table).record.as_ref());
    Ok(!libraries.is_empty() || users.any(|user| !matches!(user, UserRecord::Founding(_))))
}

//! The page for people at `/`: the state of the node and its cluster, and a view of the keys.
//!
//! The page itself is a few files without data (`files`). Its script asks for the data every
//! second (`state`), and for keys when somebody looks for them (`keys`). Each answer is made of the
//! replies to a few commands that stand in this module; only `edit` writes. They run as the user who has
//! logged in (`caller`). Everything from the node reaches the browser as text in JSON.

mod caller;
mod edit;
pub mod files;
mod json;
mod keys;
mod state;
#[cfg(test)]
mod tests;

use super::answer::Answer;
use super::request::{Asked, Page};
use crate::runtime::Handle;

pub use caller::Caller;
use caller::Refusal;

/// Answers a request for a part of the page. Without a node there are only the files; the page then
/// says that the node is starting.
pub async fn answer(page: Page, asked: &Asked, caller: &Caller, node: Option<&Handle>) -> Answer {
    let answered = match (page, node) {
        // If `default` needs no password, other users have to ask for a login.
        (Page::File(file), _) if file.path == "/login" && caller.login.is_none() => {
            Err(Refusal::Stranger)
        }
        (Page::File(file), Some(node)) if file.is_page() => match caller.ask(node, []).await {
            // Browsers ask for the password when they open the page.
            Err(Refusal::Stranger) => Err(Refusal::Stranger),
            _ => Ok(Answer::file(file)),
        },
        (Page::File(file), _) => Ok(Answer::file(file)),
        (_, None) => Ok(Answer::unavailable("this node is starting\n")),
        (Page::Keys, Some(node)) => keys::find(node, caller, &asked.query).await,
        (Page::Key, Some(node)) => keys::show(node, caller, &asked.query).await,
        (Page::Edit, Some(node)) => edit::apply(node, caller, asked).await,
        (_, Some(node)) => state::answer(node, caller).await,
    };
    answered.unwrap_or_else(Answer::from)
}

impl From<Refusal> for Answer {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Stranger => Self::log_in(),
            Refusal::Open => Self::closed(),
            Refusal::NoServer => Self::unavailable(
                "this node serves no clients (--client off), so it runs no commands for this page\n",
            ),
            Refusal::Query(what) => Self::bad_query(what),
        }
    }
}

//! The page for people at `/`: the state of the node and its cluster, and a view of the keys.
//!
//! The page itself is a few files without data (`files`). Its script asks for the data every
//! second (`state`), and for keys when somebody looks for them (`search`, `keys`). Each answer is made of the
//! replies to a few commands that stand in this module; only `edit` and `console` write. They run as the user who has
//! logged in (`caller`). Everything from the node reaches the browser as text in JSON.

mod caller;
mod console;
mod edit;
pub mod files;
mod json;
mod keys;
mod search;
mod state;
#[cfg(test)]
mod tests;

use netdb_runtime::Handle;

use super::answer::Response;
use super::request::{HttpRequest, HttpRoute};

pub use caller::Caller;
use caller::PageError;

/// Answers a request for a part of the page. Without a node there are only the files; the page then
/// says that the node is starting.
pub async fn answer(
    page: HttpRoute,
    asked: &HttpRequest,
    caller: &Caller,
    node: Option<&Handle>,
) -> Response {
    let database = keys::field(&asked.query, "db").filter(|number| number != b"0");
    let caller = &Caller {
        database,
        ..caller.clone()
    };
    let answered = match (page, node) {
        // If `default` needs no password, other users have to ask for a login.
        (HttpRoute::File(file), _) if file.path == "/login" && caller.login.is_none() => {
            Err(PageError::Stranger)
        }
        (HttpRoute::File(file), Some(node)) if file.is_page() => match caller.ask(node, []).await {
            // Browsers ask for the password when they open the page.
            Err(PageError::Stranger) => Err(PageError::Stranger),
            _ => Ok(Response::file(file)),
        },
        (HttpRoute::File(file), _) => Ok(Response::file(file)),
        (_, None) => Ok(Response::unavailable("this node is starting\n")),
        (HttpRoute::Keys, Some(node)) => search::find(node, caller, &asked.query).await,
        (HttpRoute::Largest, Some(node)) => search::largest(node, caller, &asked.query).await,
        (HttpRoute::Hottest, Some(node)) => search::hottest(node, caller).await,
        (HttpRoute::Console, Some(node)) => console::run(node, caller, &asked.body).await,
        (HttpRoute::Key, Some(node)) => keys::show(node, caller, &asked.query).await,
        (HttpRoute::Edit, Some(node)) => edit::apply(node, caller, asked).await,
        (_, Some(node)) => state::answer(node, caller, &asked.query).await,
    };
    answered.unwrap_or_else(Response::from)
}

impl From<PageError> for Response {
    fn from(refusal: PageError) -> Self {
        match refusal {
            PageError::Stranger => Self::LOG_IN,
            PageError::Open => Self::CLOSED,
            PageError::NoServer => Self::unavailable(
                "this node serves no clients (--client off), so it runs no commands for this page\n",
            ),
            PageError::Query(what) => Self::bad_query(what),
        }
    }
}

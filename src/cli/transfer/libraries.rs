//! The libraries of functions in a backup. They travel as texts, by the commands of any client.

use bytes::Bytes;
use netdb_config::Endpoint;
use netdb_resp::Value;
use netdb_resp::rdb::library_payload;

use super::steps::Steps;
use crate::cli::failure::ExitError;
use crate::cli::remote::say;

/// The texts of a cluster's libraries.
///
/// # Errors
/// If the node is gone or fails. A user who may only back up keys gets those, and is told so.
pub async fn libraries_of(node: &Endpoint) -> Result<Vec<Bytes>, ExitError> {
    let unusable = |why: &str| ExitError::broken(format!("cannot read the functions: {why}"));
    let texts = match Steps::connect(node)
        .await?
        .function([b"LIST", b"WITHCODE"])
        .await?
    {
        Value::Array(libraries) => libraries.into_iter().map(text_of).collect(),
        // An earlier release has no functions.
        Value::Error(why) if why.starts_with("ERR unknown command") => Some(Vec::new()),
        Value::Error(why) if why.starts_with("NOPERM") => {
            say("Functions are left out: the user may not run FUNCTION LIST.")?;
            Some(Vec::new())
        }
        Value::Error(why) => return Err(unusable(&why)),
        _ => None,
    };
    texts.ok_or_else(|| unusable("the reply has an unknown form"))
}

fn text_of(library: Value) -> Option<Bytes> {
    let mut fields = library.into_pairs()?.into_iter();
    let (_, text) = fields.find(|(name, _)| *name == Value::bulk("library_code"))?;
    Some(Bytes::copy_from_slice(text.as_bytes()?))
}

/// Loads the libraries whose names the cluster does not have: its own may be newer.
///
/// # Errors
/// If the node is gone, or has refused one. The others are loaded all the same.
pub async fn load_libraries(node: &Endpoint, texts: &[Bytes]) -> Result<(), ExitError> {
    if texts.is_empty() {
        return Ok(());
    }
    let mut steps = Steps::connect(node).await?;
    let (mut loaded, mut present, mut refusal) = (0, 0, None);
    for text in texts {
        let mut reply = steps.function([b"LOAD", text]).await?;
        // `RESTORE` also takes what only earlier releases loaded. It needs a right of its own.
        if matches!(&reply, Value::Error(why) if why.starts_with("ERR Error registering")) {
            reply = steps.function([b"RESTORE", &library_payload(text)]).await?;
        }
        match reply {
            Value::Error(why)
                if why.starts_with("ERR Library '") && why.ends_with("already exists") =>
            {
                present += 1
            }
            Value::Error(why) => refusal = refusal.or(Some(why)),
            _ => loaded += 1,
        }
    }
    say(&format!(
        "Libraries of functions: {loaded} of {} loaded, {present} there already.",
        texts.len()
    ))?;
    refusal.map_or(Ok(()), |why| {
        Err(ExitError::broken(format!("a library was refused: {why}")))
    })
}

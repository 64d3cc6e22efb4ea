//! `RESTORE` of a payload that a Redis has made.

use bytes::Bytes;
use netdb_core::object::{CollectionKind, element_row_bytes};
use netdb_node::change::OnlyIf;
use netdb_node::request::{Request, RowLimits};
use netdb_resp::Value;
use netdb_resp::rdb::{RdbError, RdbPayload, ValueCommands};
use netdb_server::failure::Failure;
use netdb_server::spec::{Args, Context, Outcome, Pace};

use super::inner::InnerClient;
use crate::generic::copy::{busy_key, check_absent, is_there};
use crate::generic::payload::PayloadError;

/// Whether the payload of a `RESTORE` is one of Redis.
pub(crate) fn is_of_redis(args: &Args) -> bool {
    RdbPayload::open(args.bytes(3)).is_some()
}

pub(crate) fn restore_of_redis(
    context: &Context<'_>,
    args: &mut Args,
    only_if: OnlyIf,
    ends_at_ms: Option<u64>,
) -> Outcome {
    let (mut client, key, bytes) = (InnerClient::of(context), args.take(1), args.take(3));
    let stored_key = context.stored_key(key.clone());
    Outcome::work(async move {
        check_absent(&client.worker, &key, only_if).await?;
        let mut payload = RdbPayload::open(&bytes).ok_or(PayloadError::Damaged)?;
        check(
            payload.clone(),
            &stored_key,
            client.worker.node.row_limits(),
        )
        .await?;
        if is_there(&client.worker, key.clone()).await? {
            if only_if == OnlyIf::Absent {
                return Err(busy_key());
            }
            let delete = Request::Delete {
                key: key.clone(),
                context: None,
            };
            client.worker.run(delete).await?;
        }
        if ends_at_ms.is_some_and(|at_ms| at_ms <= client.worker.node.wall_ms()) {
            return Ok(Value::ok());
        }
        let mut commands = ValueCommands::new(key.clone(), ends_at_ms);
        while let Some(parts) = payload.next_parts().map_err(refusal)? {
            for part in &parts {
                client.run(commands.add(part)).await?;
            }
        }
        client.run(commands.finish()).await?;
        client.worker.tell("restore", &key);
        Ok(Value::ok())
    })
}

/// Refuses a payload if a part of it would be refused later.
async fn check(mut payload: RdbPayload<'_>, key: &Bytes, limits: RowLimits) -> Result<(), Failure> {
    let mut pace = Pace::begin();
    // The rows of all types with named elements have the same length.
    let collection = CollectionKind::Hash.collection(key);
    while let Some(parts) = payload.next_parts().map_err(refusal)? {
        pace.step().await;
        for part in &parts {
            limits.check_value(part.value_bytes())?;
            if let Some(name) = part.name() {
                limits.check_element(element_row_bytes(&collection, name), part.value_bytes())?;
            }
        }
    }
    Ok(())
}

/// What a client is told of a payload that cannot be read.
pub(super) fn refusal(error: RdbError) -> Failure {
    match error {
        RdbError::Refused(words) => Failure::new(words),
        RdbError::TooMuch(..) | RdbError::Unsupported(_) => {
            Failure::err(format!("{}: {error}", PayloadError::Malformed))
        }
        _ => PayloadError::Malformed.into(),
    }
}

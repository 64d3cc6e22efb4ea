//! How far each member is behind the log of decisions. Only the primary knows that, and it tells
//! only when it is asked, so that an idle cluster stays silent.

use std::time::Duration;

use netdb_resp::Value;
use netdb_runtime::{DecisionsView, Handle};
use tokio::time::timeout;

use super::question::{MemberAnswer, MemberQuestion, answers_of};
use crate::outcome::Outcome;

/// How long a report waits for the primary: a round trip between continents. Operators ask most when
/// the primary is in trouble, and then need the rest of the report at once.
const PRIMARY_WAIT: Duration = Duration::from_millis(250);

/// The reply that `shape` makes of the group, with the lags that its primary knows. They stay
/// unknown if it does not answer.
pub fn with_lags(node: &Handle, shape: fn(&Handle, &DecisionsView) -> Value) -> Outcome {
    let seen = node.decisions();
    let survey = (seen.primary()).and_then(|primary| MemberQuestion::Lags.send_to(node, primary));
    let Some(survey) = survey else {
        return shape(node, &seen).into();
    };
    let node = node.clone();
    Outcome::work(async move {
        let result = timeout(PRIMARY_WAIT, survey.result()).await;
        let answers = answers_of(&result.unwrap_or_default()).unwrap_or_default();
        let mut seen = node.decisions();
        if let [MemberAnswer::Lags(lags)] = answers.as_slice() {
            seen.adopt_lags(lags);
        }
        Ok(shape(&node, &seen))
    })
}

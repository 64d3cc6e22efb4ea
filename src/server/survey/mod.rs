//! Commands that ask the servers of all reachable members, so that a cluster answers as one Redis.
//!
//! This node answers its own `question` with the code that answers those of others (`respondent`),
//! and the command joins all answers. A member that is out of reach has no part in the reply: its
//! subscribers get no message either.

mod lags;
pub mod question;
pub(crate) mod respondent;
pub(crate) mod snapshots;

use bytes::Bytes;
use netdb_resp::Value;

use crate::answer::Answer;
use crate::failure::Failure;
use crate::monitoring::KeyUse;
use crate::outcome::{Outcome, Wait};
use crate::spec::Context;
pub use lags::with_lags;
use netdb_runtime::MemberView;
use question::{MemberAnswer, MemberQuestion, answers_of};

/// Who is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Whom {
    /// The node of the client alone.
    ThisNode,
    /// That node, and every other that it reaches.
    AllNodes,
}

impl Whom {
    /// The nodes that counts and lists cover, unless the command says otherwise.
    pub fn usually(context: &Context<'_>) -> Self {
        if context.shared.settings.answers_per_node() {
            Self::ThisNode
        } else {
            Self::AllNodes
        }
    }

    /// The nodes to ask about the client with this id: only this node if the client is here.
    pub fn for_client(context: &Context<'_>, id: u64) -> Self {
        match context.shared.clients.get(id) {
            Some(_) => Self::ThisNode,
            None => Self::AllNodes,
        }
    }
}

/// Asks at once, and makes the reply from all answers with `join`. This node's answer comes first.
pub fn gather(
    context: &Context<'_>,
    whom: Whom,
    question: &MemberQuestion,
    join: impl FnOnce(Vec<MemberAnswer>) -> Result<Value, Failure> + Send + 'static,
) -> Outcome {
    let survey = match whom {
        Whom::ThisNode => None,
        Whom::AllNodes => question.send(context.node),
    };
    let mut answers = vec![respondent::answer(context.node, context.shared, question)];
    let Some(survey) = survey else {
        return Outcome::Known(join(answers).map(Answer::Value));
    };
    // Answers that are on their way are not counted as the client's memory, so a pipeline has
    // only one long list under way.
    let wait = if question.has_long_answer() {
        Wait::Steps
    } else {
        Wait::Replies
    };
    Outcome::later(wait, async move {
        answers.extend(answers_of(&survey.result().await)?);
        join(answers)
    })
}

/// The uses of a key through all reachable nodes.
pub fn key_use(
    context: &Context<'_>,
    key: Bytes,
) -> impl Future<Output = Result<KeyUse, Failure>> + Send + use<> {
    let namespace = context.namespace();
    let own = context.shared.monitor.key_uses().of(namespace, &key);
    let survey = MemberQuestion::KeyUse(namespace, key).send(context.node);
    async move {
        let Some(survey) = survey else {
            return Ok(own);
        };
        let answers = answers_of(&survey.result().await)?;
        Ok(answers.iter().fold(own, |all, answer| match answer {
            MemberAnswer::KeyUse(other) => all.with(*other),
            _ => all,
        }))
    }
}

/// Like [`gather`] from all nodes, but pairs each answer with its member. A late answer is left
/// out.
pub fn gather_by_member(
    context: &Context<'_>,
    question: &MemberQuestion,
    join: fn(Vec<(MemberView, MemberAnswer)>) -> Value,
) -> Outcome {
    let (mut answers, mut surveys) = (Vec::new(), Vec::new());
    for member in context.node.operator().members() {
        if member.me {
            answers.push((
                member,
                respondent::answer(context.node, context.shared, question),
            ))
        } else {
            surveys.extend(
                question
                    .send_to(context.node, member.id)
                    .map(|survey| (member, survey)),
            )
        }
    }
    Outcome::work(async move {
        for (member, survey) in surveys {
            answers.extend(
                answers_of(&survey.result().await)
                    .unwrap_or_default()
                    .pop()
                    .map(|answer| (member, answer)),
            );
        }
        Ok(join(answers))
    })
}

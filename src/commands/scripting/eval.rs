//! `EVAL`, `EVALSHA` and `FCALL`, and their forms that only read.

use std::sync::Arc;

use bytes::Bytes;
use netdb_config::log::debug;
use netdb_lua::{Invocation, Script, ScriptFlags, sha1_hex};
use netdb_resp::Value;
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, CommandFlags, Context, Keys, LaneBy, Outcome, Spec};
use rand::RngExt;

use super::caller::{MemoryNeed, ScriptCaller};
use super::script::{compiled, find};
use crate::refusal::bail;
use crate::rows::{CommandResult, KEY, NUMKEYS, READ_AND_WRITE, READ_VALUE, flags};

const FLAGS: CommandFlags = flags!(NOSCRIPT | STALE | SKIP_MONITOR | NO_MANDATORY_KEYS);

const BASE: Spec = Spec::family("scripting")
    .keys(Keys::COUNTED_BY_SECOND)
    .and(flags!(WHOLE_ONLY))
    .lane(LaneBy::FirstArgument)
    .since("7.0.0")
    .atomic();
const WRITING: Spec = BASE.and(flags!(SPREADS)).access(&[READ_AND_WRITE]);
const READING: Spec = BASE.and(flags!(READONLY)).access(&[READ_VALUE]);

const fn arguments(first: &'static str) -> [Arg; 4] {
    [
        Arg::new(first, "string"),
        NUMKEYS,
        KEY.optional().multiple(),
        Arg::new("arg", "string").optional().multiple(),
    ]
}

pub(super) const COMMANDS: &[Spec] = &[
    WRITING
        .command("eval", FLAGS)
        .args(&arguments("script"))
        .since("2.6.0")
        .summary("Runs a script.")
        .run(eval),
    READING
        .command("eval_ro", FLAGS)
        .args(&arguments("script"))
        .summary("Runs a script that only reads.")
        .run(eval),
    WRITING
        .command("evalsha", FLAGS)
        .args(&arguments("sha1"))
        .since("2.6.0")
        .summary("Runs a script that the cluster knows.")
        .run(evalsha),
    READING
        .command("evalsha_ro", FLAGS)
        .args(&arguments("sha1"))
        .summary("Runs a known script that only reads.")
        .run(evalsha),
    WRITING
        .command("fcall", FLAGS)
        .args(&arguments("function"))
        .summary("Calls a function of a library.")
        .run(fcall),
    READING
        .command("fcall_ro", FLAGS)
        .args(&arguments("function"))
        .summary("Calls a function that only reads.")
        .run(fcall),
];

/// A call whose script has yet to be found.
struct ScriptCall {
    caller: ScriptCaller,
    is_read_only: bool,
    keys: Vec<Bytes>,
    args: Vec<Bytes>,
}

impl ScriptCall {
    fn parse(context: &Context<'_>, args: &mut Args, read_only: &str) -> Result<Self, Failure> {
        let count = usize::try_from(args.integer(2)?);
        let count = count.map_err(|_| "ERR Number of keys can't be negative")?;
        if count > args.from(3).len() {
            bail!("ERR Number of keys can't be greater than number of args");
        }
        let mut keys = args.take_from(3);
        Ok(Self {
            caller: ScriptCaller::of(context),
            is_read_only: args.is(0, read_only),
            args: keys.split_off(count),
            keys,
        })
    }

    async fn run(
        mut self,
        flags: Option<ScriptFlags>,
        script: Arc<Script>,
        function: Option<String>,
    ) -> Result<Value, Failure> {
        self.caller.admit(flags, self.is_read_only)?;
        let need = MemoryNeed::Of(Arc::clone(&script));
        let invocation = Invocation {
            script,
            function: function.clone(),
            keys: self.keys,
            args: self.args,
            seed: rand::rng().random(),
        };
        self.caller
            .run(need, function, move |interpreter, host| {
                interpreter.run(host, &invocation)
            })
            .await
    }
}

fn eval(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let (call, source) = (ScriptCall::parse(context, args, "eval_ro")?, args.take(1));
    Ok(Outcome::work(async move {
        let script = learn(&call.caller, &source).await?;
        call.run(script.flags, script, None).await
    }))
}

/// The script with this text. A new script is stored, and runs even if storing fails.
async fn learn(caller: &ScriptCaller, source: &[u8]) -> Result<Arc<Script>, Failure> {
    let (node, scripts) = (caller.node(), &caller.shared().scripts);
    // The text is compared too, because SHA-1 collisions can be constructed.
    if let Ok(Some(kept)) = scripts.kept().get(node, &sha1_hex(source)).await
        && kept.script().source == source
    {
        scripts.note_use(node, &kept).await;
        return Ok(Arc::clone(kept.script()));
    }
    let script = compiled(caller.again(), source).await?;
    let memory = &caller.shared().client_memory;
    if let Err(failure) = scripts.keep(node, memory, Arc::clone(&script), false).await {
        debug!(error = %failure.line(), "a script could not be stored");
    }
    Ok(script)
}

fn evalsha(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let call = ScriptCall::parse(context, args, "evalsha_ro")?;
    let sha = args.take(1);
    Ok(Outcome::work(async move {
        let (node, shared) = (call.caller.node(), call.caller.shared());
        let kept = find(node, shared, &sha)
            .await?
            .ok_or("NOSCRIPT No matching script. Please use EVAL.")?;
        shared.scripts.note_use(node, &kept).await;
        let script = Arc::clone(kept.script());
        call.run(script.flags, script, None).await
    }))
}

fn fcall(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    args.integer(2)
        .map_err(|_| "ERR Bad number of keys provided")?;
    let (call, name) = (ScriptCall::parse(context, args, "fcall_ro")?, args.take(1));
    Ok(Outcome::work(async move {
        let (node, scripts) = (call.caller.node(), &call.caller.shared().scripts);
        let library = scripts.library_with(node, &name).await?;
        let found = library
            .as_ref()
            .and_then(|library| Some((library, library.function(&name)?)));
        let (library, function) = found.ok_or("ERR Function not found")?;
        call.run(
            Some(function.flags),
            Arc::clone(&library.script),
            Some(function.name.clone()),
        )
        .await
    }))
}

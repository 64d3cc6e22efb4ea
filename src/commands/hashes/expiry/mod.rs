//! Fields of hashes with an expiry time of their own.

mod arguments;

use bytes::Bytes;
use netdb_node::change::{ExpiryCondition, OnlyIf, SetExpiry};
use netdb_node::request::{
    CollectionRead, CollectionWrite, ELEMENTS_MAX, FieldFate, FieldLife, FieldResult, FieldWrite,
    KEYS_BYTES_MAX, Reply,
};
use netdb_resp::{Value, pairs};
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, BatchContext, Outcome, Spec};

use self::arguments::{TimeOption, of_expire, of_hgetex, of_hsetex, only_fields, time};
use super::fields::{self, DATA, FIELD, hash};
use crate::elements::field_expiry::{divided_fields, lives_of};
use crate::elements::{divided_names, values_of};
use crate::options::{
    AT_MS, AT_SECONDS, CONDITION, EXPIRY_OR_KEEPTTL, EXPIRY_OR_PERSIST, MS, SECONDS, Unit,
};
use crate::rows::{ADD_FAST, KEY, READ_AND_WRITE, READ_FAST, TAKE, UPDATE, WRITE_FAST};
use crate::strings::values::value_or_null;

const BASE: Spec = fields::BASE.since("7.4.0");

const COUNT: Arg = Arg::new("numfields", "integer");
const FIELDS: Arg = Arg::block("fields", &[COUNT, FIELD.multiple()]).token("FIELDS");

const RETIMING: Spec = BASE.access(&[UPDATE]);

const ASKING: Spec = BASE.args(&[KEY, FIELDS]);

pub(super) const COMMANDS: &[Spec] = &[
    RETIMING
        .command("hexpire", WRITE_FAST)
        .args(&[KEY, SECONDS, CONDITION, FIELDS])
        .summary("Sets the expiry of fields in seconds.")
        .run_in_batch(|context, args| expire(context, args, Unit::EX)),
    RETIMING
        .command("hexpireat", WRITE_FAST)
        .args(&[KEY, AT_SECONDS, CONDITION, FIELDS])
        .summary("Sets the expiry of fields to a Unix time in seconds.")
        .run_in_batch(|context, args| expire(context, args, Unit::EXAT)),
    RETIMING
        .command("hpexpire", WRITE_FAST)
        .args(&[KEY, MS, CONDITION, FIELDS])
        .summary("Sets the expiry of fields in milliseconds.")
        .run_in_batch(|context, args| expire(context, args, Unit::PX)),
    RETIMING
        .command("hpexpireat", WRITE_FAST)
        .args(&[KEY, AT_MS, CONDITION, FIELDS])
        .summary("Sets the expiry of fields to a Unix time in milliseconds.")
        .run_in_batch(|context, args| expire(context, args, Unit::PXAT)),
    ASKING
        .command("hexpiretime", READ_FAST)
        .summary("Returns when fields expire, as a Unix time in seconds.")
        .run_in_batch(|context, args| when(context, args, 0, 1_000)),
    ASKING
        .command("hpexpiretime", READ_FAST)
        .summary("Returns when fields expire, as a Unix time in milliseconds.")
        .run_in_batch(|context, args| when(context, args, 0, 1)),
    ASKING
        .command("httl", READ_FAST)
        .summary("Returns the seconds until fields expire.")
        .run_in_batch(|context, args| when(context, args, context.wall_ms(), 1_000)),
    ASKING
        .command("hpttl", READ_FAST)
        .summary("Returns the milliseconds until fields expire.")
        .run_in_batch(|context, args| when(context, args, context.wall_ms(), 1)),
    RETIMING
        .command("hpersist", WRITE_FAST)
        .args(&[KEY, FIELDS])
        .summary("Removes the expiry of fields.")
        .run_in_batch(|context, args| {
            let fields = only_fields(args)?;
            Retiming::to(None).run(context, args.take(1), fields)
        }),
    BASE.command("hgetdel", WRITE_FAST)
        .args(&[KEY, FIELDS])
        .since("8.0.0")
        .summary("Returns the values of fields and deletes them.")
        .access(&[TAKE])
        .atomic_if(is_long)
        .run_in_batch(|context, args| {
            let fields = only_fields(args)?;
            Retiming::reading(Some(0)).run(context, args.take(1), fields)
        }),
    BASE.command("hgetex", WRITE_FAST)
        .args(&[KEY, EXPIRY_OR_PERSIST.optional(), FIELDS])
        .since("8.0.0")
        .summary("Returns the values of fields, and may set or remove their expiry.")
        .access(&[READ_AND_WRITE])
        .run_in_batch(hgetex),
    RETIMING
        .command("hsetex", ADD_FAST)
        .args(&[
            KEY,
            Arg::choice("condition", &["FNX", "FXX"]).optional(),
            EXPIRY_OR_KEEPTTL.optional(),
            Arg::block("fields", &[COUNT, DATA]).token("FIELDS"),
        ])
        .since("8.0.0")
        .summary("Sets the values of fields together with their expiry.")
        .atomic_if(is_long)
        .run_in_batch(hsetex),
];

/// Whether a command may take several requests.
fn is_long(args: &Args) -> bool {
    args.len() > ELEMENTS_MAX || args.all().iter().map(Bytes::len).sum::<usize>() > KEYS_BYTES_MAX
}

fn result_of(reply: Reply) -> FieldResult {
    match reply {
        Reply::Fields(result) => result,
        _ => FieldResult::default(),
    }
}

/// A [`FieldWrite::End`] for any number of fields.
#[derive(Clone, Copy)]
struct Retiming {
    at_ms: Option<u64>,
    only_if: ExpiryCondition,
    reads: bool,
}

impl Retiming {
    fn to(at_ms: Option<u64>) -> Self {
        Self {
            at_ms,
            only_if: ExpiryCondition::Any,
            reads: false,
        }
    }

    fn reading(at_ms: Option<u64>) -> Self {
        Self {
            reads: true,
            ..Self::to(at_ms)
        }
    }

    fn run(
        self,
        context: &BatchContext<'_, '_>,
        key: Bytes,
        fields: Vec<Bytes>,
    ) -> Result<Outcome, Failure> {
        let parts = divided_names(fields).into_iter().map(move |fields| {
            let write = FieldWrite::End {
                fields,
                at_ms: self.at_ms,
                only_if: self.only_if,
                reads: self.reads,
            };
            hash(key.clone()).write(CollectionWrite::Fields(write))
        });
        context.joined(parts, move |replies| {
            let results = replies.into_iter().map(result_of);
            Value::Array(match self.reads {
                true => results
                    .flat_map(|result| result.values)
                    .map(value_or_null)
                    .collect(),
                false => results
                    .flat_map(|result| result.fates)
                    .map(|fate| self.code(fate))
                    .collect(),
            })
        })
    }

    fn code(self, fate: FieldFate) -> Value {
        Value::Integer(match fate {
            FieldFate::Missing => -2,
            FieldFate::Unchanged if self.at_ms.is_none() => -1,
            FieldFate::Unchanged => 0,
            FieldFate::Written => 1,
            FieldFate::Deleted => 2,
        })
    }
}

fn expire(context: &BatchContext<'_, '_>, args: &mut Args, unit: Unit) -> Result<Outcome, Failure> {
    let at_ms = time(args, 2, unit, context.wall_ms())?;
    let (fields, only_if) = of_expire(args)?;
    let retiming = Retiming {
        only_if,
        ..Retiming::to(Some(at_ms))
    };
    retiming.run(context, args.take(1), fields)
}

/// Returns the expiry of each field in units after `since_ms`, rounded up.
fn when(
    context: &BatchContext<'_, '_>,
    args: &mut Args,
    since_ms: u64,
    unit_ms: u64,
) -> Result<Outcome, Failure> {
    let (fields, key) = (only_fields(args)?, args.take(1));
    let ask = move |elements| hash(key.clone()).read(CollectionRead::Lives(elements));
    let parts = divided_names(fields).into_iter().map(ask);
    let shown = move |life| match life {
        FieldLife::Missing => Value::Integer(-2),
        FieldLife::Endless => Value::Integer(-1),
        FieldLife::Until(at_ms) => Value::number(at_ms.saturating_sub(since_ms).div_ceil(unit_ms)),
    };
    context.joined(parts, move |replies| {
        Value::Array(replies.into_iter().flat_map(lives_of).map(shown).collect())
    })
}

fn hgetex(context: &BatchContext<'_, '_>, args: &mut Args) -> Result<Outcome, Failure> {
    let (fields, ends) = of_hgetex(args, context.wall_ms())?;
    let key = args.take(1);
    match ends {
        TimeOption::At(at_ms) => Retiming::reading(Some(at_ms)).run(context, key, fields),
        TimeOption::Word => Retiming::reading(None).run(context, key, fields),
        TimeOption::Absent => {
            let read = move |elements| hash(key.clone()).read(CollectionRead::Values { elements });
            context.joined(divided_names(fields).into_iter().map(read), |replies| {
                let values = replies.into_iter().flat_map(values_of);
                Value::Array(values.map(value_or_null).collect())
            })
        }
    }
}

fn hsetex(context: &BatchContext<'_, '_>, args: &mut Args) -> Result<Outcome, Failure> {
    let (words, ends, only_if) = of_hsetex(args, context.wall_ms())?;
    let ends = match ends {
        TimeOption::Absent => SetExpiry::Never,
        TimeOption::Word => SetExpiry::Kept,
        TimeOption::At(at_ms) => SetExpiry::At(at_ms),
    };
    let fields = pairs(words).map(|(name, value)| (name, value, ends));
    let (target, mut parts) = (hash(args.take(1)), divided_fields(fields.collect()));
    if let [only] = &mut parts[..] {
        return context.shaped(target.set_fields(std::mem::take(only), only_if), |reply| {
            let is_refused = result_of(reply).fates.contains(&FieldFate::Unchanged);
            Value::Integer((!is_refused).into())
        });
    }
    let worker = context.release().worker();
    Ok(Outcome::work(async move {
        // The condition is about all fields, so it is checked before the first part is written.
        if only_if != OnlyIf::Always {
            let names = parts
                .iter()
                .flatten()
                .map(|(name, ..)| name.clone())
                .collect();
            let holds =
                |life: &FieldLife| (*life == FieldLife::Missing) == (only_if == OnlyIf::Absent);
            if !target.lives(&worker, names).await?.iter().all(holds) {
                return Ok(Value::Integer(0));
            }
        }
        for part in parts {
            worker.run(target.set_fields(part, OnlyIf::Always)).await?;
            tokio::task::yield_now().await;
        }
        Ok(Value::Integer(1))
    }))
}

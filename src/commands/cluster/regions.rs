//! The regions: their lag, their home, and where the voters are.

use netdb_core::placement::VoterRegions;
use netdb_resp::Value;
use netdb_runtime::{RegionView, RegionsView};
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, Context, Spec};

use super::placement::BASE;
use crate::options::{OptionReader, meaning};
use crate::report::{ToValue, fields, record};
use crate::rows::{ADMIN, CommandResult};

const VOTERS: &[Arg] = &[Arg::word("home", "HOME"), Arg::word("spread", "SPREAD")];

pub(super) const REGIONS: Spec = BASE
    .command("regions", ADMIN)
    .like(&["shutdown"])
    .args(&[
        Arg::option("region", "string", "HOME"),
        Arg::one_of("voters", VOTERS).token("VOTERS").optional(),
    ])
    .summary("Returns the regions. HOME and VOTERS first set where decisions are made.")
    .run(regions);

/// `NETDB REGIONS [HOME region] [VOTERS HOME|SPREAD]`.
fn regions(context: &mut Context<'_>, args: &mut Args) -> CommandResult {
    let (mut home, mut voters) = (None, None);
    let mut options = OptionReader::of(args, 2);
    while options.next() {
        match options.name() {
            b"home" => {
                home = Some(
                    String::from_utf8_lossy(options.value()?)
                        .trim()
                        .to_ascii_lowercase(),
                )
            }
            b"voters" => {
                let all = [VoterRegions::Home, VoterRegions::Spread];
                let named = meaning(options.value()?, all.map(|one| (one.word(), one)));
                voters = Some(named.ok_or("ERR the voters are HOME or SPREAD")?);
            }
            _ => return Err(Failure::SYNTAX),
        }
    }
    let operator = context.node.operator();
    if home.is_some() || voters.is_some() {
        operator
            .set_regions(home.as_deref(), voters)
            .map_err(Failure::err)?;
    }
    let seen = operator.regions();
    let list = ("regions", seen.regions.to_value());
    Ok(Value::map(status_fields(&seen).into_iter().chain([list])).into())
}

impl ToValue for RegionView {
    fn to_value(&self) -> Value {
        record([
            ("name", &self.name),
            ("members", &self.members.join(",")),
            ("reachable", &self.reachable),
            (
                "round_trip_ms",
                &self.round_trip.map(|time| time.as_millis()),
            ),
            ("lag_ms", &self.lag.as_millis()),
        ])
    }
}

/// What `NETDB STATUS` says of the regions. Lists are texts, because every field there is one value.
pub(super) fn status_fields(seen: &RegionsView) -> [(&'static str, Value); 6] {
    let list = |items: Vec<String>| (!items.is_empty()).then(|| items.join(","));
    let name = |region: &RegionView| region.name.clone();
    let own = seen.regions.iter().find(|region| region.is_own);
    let far = seen.regions.iter().filter(|region| !region.is_own);
    let lags = far
        .clone()
        .map(|it| format!("{}={}", it.name, it.lag.as_millis()));
    let absent = far.filter(|it| it.reachable == 0).map(name);
    fields([
        ("region", &own.map(name)),
        ("regions_home", &seen.regions.first().map(name)),
        ("regions_voters", &seen.voters.map(VoterRegions::word)),
        ("regions_lag_ms", &list(lags.collect())),
        ("regions_absent", &list(absent.collect())),
        ("members_without_region", &list(seen.unplaced.clone())),
    ])
}

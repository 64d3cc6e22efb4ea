//! `netdb replicas`: shows or changes how many members hold each partition.

use std::collections::BTreeSet;

use netdb_config::Endpoint;
use netdb_core::placement::{SHARDING_COSTS, WHY_FULL_BY_DEFAULT, WHY_FULL_COPIES};
use netdb_repl::{bytes, counted};

use super::{LOOK_INTERVAL, confirmed, tell_blockers, unchanged, unless_interrupted};
use crate::cli::failure::{FAILED, Result};
use crate::cli::progress::ProgressBar;
use crate::cli::remote::{self, say};
use crate::cli::transfer::steps::Steps;

/// Shows the replica count. With a new count, shows what the change moves, asks for confirmation,
/// makes the change and waits until it is complete.
///
/// # Errors
/// If the node refuses or cannot be reached.
pub fn replicas(
    node: &Endpoint,
    count: Option<u8>,
    yes: bool,
    accept_sharding: bool,
) -> Result<u8> {
    remote::runtime()?.block_on(async {
        let mut steps = Steps::connect(node).await?;
        let before = ReplicasReport::look(&mut steps).await?;
        let is_lower = count.is_some_and(|count| u64::from(count) < before.count);
        let divides = is_lower && !before.is_changing() && before.full_copies;
        if divides && !before.full_copies_by_default && !accept_sharding {
            say!("{before}\nNothing was changed.")?;
            return Ok(FAILED);
        }
        let is_new =
            |count: &u64| *count != before.count || before.is_changing() || accept_sharding;
        let Some(count) = count.map(u64::from).filter(is_new) else {
            say!("{before}")?;
            return Ok(0);
        };
        say(&plan(&mut steps, &before, count).await?)?;
        if accept_sharding || divides {
            say!("{SHARDING_COSTS}.")?;
        }
        if !yes && !confirmed("Change it? (yes/no) ", "change it")? {
            return unchanged();
        }
        let number = count.to_string();
        let mut words = vec!["REPLICAS", &number];
        words.extend(accept_sharding.then_some("ACCEPTSHARDING"));
        steps.call(&words).await?;
        let advice = format!(
            "the cluster continues the change; to undo it: netdb replicas {} --node {node}",
            before.count
        );
        unless_interrupted(wait(&mut steps, count), &advice).await
    })
}

/// The replica counts that a node reports.
struct ReplicasReport {
    count: u64,
    next: u64,
    full_copies: bool,
    full_copies_by_default: bool,
    /// Unreachable members that the change waits for, each with a line that says what to do.
    blockers: Vec<(String, String)>,
}

impl ReplicasReport {
    async fn look(steps: &mut Steps) -> Result<Self> {
        let seen = steps.named(&["REPLICAS"]).await?;
        let mut blockers = Vec::new();
        for wait in seen.maps("waits_for")? {
            let (name, state) = (wait.text("name")?, wait.text("state")?);
            if !matches!(state.as_str(), "alive" | "suspect") {
                let line = format!(
                    "Waits for {name}, which is {state}. Start it again, or if it is gone for \
                     good: netdb remove {name}"
                );
                blockers.push((name, line));
            }
        }
        Ok(Self {
            count: seen.number("count")?,
            next: seen.number("next")?,
            full_copies: seen.is("full_copies"),
            full_copies_by_default: seen.is("full_copies_by_default"),
            blockers,
        })
    }

    fn is_changing(&self) -> bool {
        self.count != self.next
    }
}

impl std::fmt::Display for ReplicasReport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let count = counted(self.count, "replica");
        if self.is_changing() {
            write!(f, "The cluster changes from {count} to {}.", self.next)
        } else {
            write!(f, "Each partition has {count}.")
        }?;
        if self.full_copies {
            let why = if self.full_copies_by_default {
                WHY_FULL_BY_DEFAULT
            } else {
                WHY_FULL_COPIES
            };
            write!(
                f,
                "\nEvery member keeps all data, also those that join, because {why}.\n\
                 {SHARDING_COSTS}. To accept that: netdb replicas --accept-sharding N"
            )?;
        }
        self.blockers
            .iter()
            .try_for_each(|(_, line)| write!(f, "\n{line}"))
    }
}

async fn plan(steps: &mut Steps, before: &ReplicasReport, count: u64) -> Result<String> {
    if before.is_changing() && count == before.count {
        return Ok(format!(
            "The change to {} is undone: {count} stay.",
            counted(before.next, "replica")
        ));
    }
    let seen = steps
        .named(&["PLAN", "REPLICAS", &count.to_string()])
        .await?;
    let copies = seen.number("copies")?;
    let size = bytes(seen.number("bytes")?);
    Ok(format!(
        "Each partition has {} and gets {count}. Copies of partitions to make: {copies}, about \
         {size}. The cluster stays available.",
        counted(before.count, "replica")
    ))
}

async fn wait(steps: &mut Steps, count: u64) -> Result<u8> {
    let mut told = BTreeSet::new();
    loop {
        let seen = ReplicasReport::look(steps).await?;
        if !seen.is_changing() {
            say!("{seen}")?;
            return Ok(if seen.count == count { 0 } else { FAILED });
        }
        tell_blockers(seen.blockers, &mut told, &mut ProgressBar::new());
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}

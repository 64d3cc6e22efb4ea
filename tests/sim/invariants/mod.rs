//! The invariants: some hold always, some soon after the faults end, some at the end.
//!
//! One file per invariant. An invariant trusts only the rows and clocks of a replica, and compares
//! them with the [`Ghost`](crate::clients::ghost::Ghost).

mod acknowledged;
mod convergence;
mod dots;
mod durability;
mod effects;
mod eviction;
mod expiry;
mod group;
mod membership;
mod monotonic;
mod numbers;
mod placement;
mod residue;
mod resurrection;

pub use monotonic::Watch;

use bytes::Bytes;

use crate::clients::export;
use crate::world::World;

type Verdict = Result<(), String>;

/// An invariant that does not hold.
#[derive(Clone, Debug)]
pub struct Broken {
    pub invariant: &'static str,
    /// The state that was found instead.
    pub what: String,
}

/// Checks one invariant and adds its name to the error.
macro_rules! must {
    ($room:ident :: $name:ident ( $($argument:expr),* )) => {
        $room::$name($($argument),*).map_err(|what| Broken {
            invariant: stringify!($name),
            what,
        })?
    };
}

/// Checked every few hundred events, also during faults.
pub fn anytime(world: &World, watch: &mut Watch) -> Result<(), Broken> {
    let replicas = world.replicas();
    must!(dots::each_names_one_write(&replicas));
    must!(dots::equal_clocks_mean_equal_rows(&replicas));
    must!(effects::rows_are_what_the_clock_says(world, &replicas));
    must!(monotonic::clocks_only_grow(&replicas, watch));
    must!(residue::siblings_are_bounded(&replicas));
    whole(world)
}

/// The part of [`anytime`] that is cheap enough for a story to check after each step.
pub fn whole(world: &World) -> Result<(), Broken> {
    must!(World::no_copy_shows_a_part_of_a_decision(world));
    Ok(())
}

/// Must be true before the weather of a profile that needs its groups.
pub fn formed(world: &World) -> Result<(), Broken> {
    must!(group::all_follow_one_primary(world));
    Ok(())
}

/// Must be true while no member of a region is absent without the others.
pub fn placed(world: &World) -> Result<(), Broken> {
    must!(placement::copies_are_with_their_owners(world));
    Ok(())
}

/// Must be true soon after a message was lost.
pub fn answered(world: &World) -> Result<(), Broken> {
    must!(World::each_call_has_one_answer(world));
    Ok(())
}

/// Must become true during the calm phase.
pub fn healed(world: &World) -> Result<(), Broken> {
    must!(membership::views_agree_with_the_truth(world));
    must!(placement::rosters_agree(world));
    must!(placement::members_are_those_who_run(world));
    must!(placement::members_are_active(world));
    must!(placement::copies_are_with_their_owners(world));
    must!(group::all_follow_one_primary(world));
    must!(convergence::same_objects_and_clocks(world));
    must!(World::no_claim_is_left(world));
    must!(residue::nothing_is_left_over(world));
    Ok(())
}

/// Must be true once the cluster has healed.
pub fn finally(world: &World) -> Result<(), Broken> {
    must!(effects::rows_are_what_the_clock_says(
        world,
        &world.replicas()
    ));
    must!(durability::no_forced_write_is_forgotten(world));
    must!(acknowledged::no_write_is_lost(world));
    must!(resurrection::no_replaced_value_is_back(world));
    must!(numbers::each_addition_counts_once(world));
    must!(expiry::values_expire_in_time(world));
    must!(World::marks_are_as_acknowledged(world));
    must!(World::each_call_has_one_answer(world));
    must!(World::decisions_happen_once_or_never(world));
    must!(World::decisions_are_linearizable(world));
    must!(World::no_job_is_lost_or_done_twice(world));
    must!(World::no_item_is_lost(world));
    must!(World::no_item_is_handed_out_twice(world));
    must!(World::every_entry_is_kept_and_delivered(world));
    must!(World::a_reader_misses_no_entry(world));
    must!(export::judge(world));
    Ok(())
}

/// Must be true once every key was deleted and all nodes have seen the deletes.
pub fn deleted(world: &World) -> Result<(), Broken> {
    must!(residue::deletes_leave_nothing(world));
    Ok(())
}

/// Must be true of a cache with this limit, soon after each write.
pub fn limited(world: &World, bytes_max: u64) -> Result<(), Broken> {
    must!(eviction::data_is_within_its_limit(world, bytes_max));
    Ok(())
}

/// Must be true once all nodes have seen these last values of keys, whatever is evicted.
pub fn cached(world: &World, last: &[(Bytes, Bytes)]) -> Result<(), Broken> {
    must!(eviction::a_key_has_its_last_value_or_none(world, last));
    Ok(())
}

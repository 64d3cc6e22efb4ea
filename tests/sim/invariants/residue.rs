//! Metadata is bounded. At rest there is no dot-log row, no residual context, no row without a
//! version and no hole in a clock. Deletes and crashes leave nothing behind, in memory or on disk.

use netdb_core::object::SIBLINGS_MAX;

use super::Verdict;
use crate::world::World;
use crate::world::node::keyspace;
use crate::world::replicas::Replicas;

pub fn nothing_is_left_over(world: &World) -> Verdict {
    for (node, process) in world.running() {
        let stats = process.data.stats();
        // The node's sums leave the system partition out.
        let (mut log_rows, mut residual_rows) = (0, 0);
        process.inspect(|partition| {
            log_rows += partition.stats().log_rows;
            residual_rows += partition.stats().residual_rows;
        });
        if log_rows > 0 || stats.waiting > 0 {
            return Err(format!("{} still holds {stats:?}", node.id));
        }
        // Dead actors are closed only where every member holds every partition (PROTOCOL 3.9).
        if world.plan.profile.resharding {
            continue;
        }
        if residual_rows > 0 {
            let mut actors = Vec::new();
            process.inspect(|partition| actors.extend(partition.dead_actors().actors_to_close()));
            return Err(format!(
                "{} still has contexts of {actors:?}: {stats:?}",
                node.id
            ));
        }
        let mut arrives = false;
        process.inspect(|partition| arrives |= partition.rows().has_arrivals());
        if arrives {
            return Err(format!("{} still takes something in", node.id));
        }
        let (mut holes, mut frozen) = (0, 0);
        process.inspect(|partition| {
            holes += partition.stats().holes;
            frozen += partition.stats().frozen;
        });
        if holes + frozen > 0 {
            return Err(format!("{} has {holes} holes, {frozen} frozen", node.id));
        }
    }
    Ok(())
}

pub fn siblings_are_bounded(replicas: &Replicas) -> Verdict {
    for ((node, partition), replica) in replicas {
        let most = replica
            .objects
            .values()
            .map(|versions| versions.len())
            .max();
        if most.is_some_and(|most| most > SIBLINGS_MAX) {
            return Err(format!(
                "{most:?} siblings in partition {partition} at {node}"
            ));
        }
    }
    Ok(())
}

pub fn deletes_leave_nothing(world: &World) -> Verdict {
    for (node, process) in world.running() {
        let stats = process.data.stats();
        // While dead actors stay open, causal contexts may remain as rows without a version.
        let rows = if world.plan.profile.resharding {
            stats.dots_live as usize
        } else {
            let engine = node.storage();
            let names = |id| engine.reader().names(id, &[], None, usize::MAX);
            keyspace()
                .all_and_system()
                .map(|id| names(id).expect("a readable disk").len())
                .sum()
        };
        if stats.keys > 0 || stats.dots_live > 0 || stats.log_rows > 0 || rows > 0 {
            return Err(format!(
                "{} kept {rows} rows after all was deleted: {stats:?}",
                node.id
            ));
        }
    }
    Ok(())
}

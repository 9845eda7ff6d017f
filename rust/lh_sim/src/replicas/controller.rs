//! Changes the members of each run shard until the planned servers store it, by the rules of
//! `python/littlehorse/_server/cluster/placement/placed_group.py`.

use std::{collections::BTreeSet, sync::Arc};

use lh_core::ports::{GroupStatus, MemberChange};
use lh_machine::{
    MachineConfig,
    mutants::{self, Mutant},
};
use tokio::time::sleep;

use crate::{
    checker::Violation,
    membership::{CAUGHT_UP_ENTRIES, CHECK_INTERVAL, GroupStep, LedGroup, lag, led_groups},
    simulated_cluster::{SimulatedCluster, is_member},
};

/// Executes the next step of each group, in a loop. Returns only if a rule is violated.
pub async fn control_groups(cluster: Arc<SimulatedCluster>) -> Violation {
    loop {
        let running = cluster.running();
        for LedGroup { shard, leader, group } in led_groups(&running).await {
            if shard == MachineConfig::META_SHARD {
                continue;
            }
            if let Err(violation) = cluster.placement.observe(shard, &group) {
                return violation;
            }
            if let Some(step) = next_step(&group, &cluster.placement.planned(shard)) {
                step.send(&running, shard, leader);
            }
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Returns the next step of a group whose leader reports this status; `None` = none at the moment.
fn next_step(group: &GroupStatus, planned: &BTreeSet<u64>) -> Option<GroupStep> {
    if group.is_changing {
        return None;
    }
    let active = |server: u64| group.progress.iter().find(|other| other.id == server && other.recent_active);
    let is_eligible = |server: &u64| {
        planned.contains(server) && active(*server).is_some_and(|other| lag(group, other) <= CAUGHT_UP_ENTRIES)
    };
    if !planned.contains(&group.leader)
        && let Some(successor) = group.voters.iter().copied().find(is_eligible)
    {
        return Some(GroupStep::Transfer(successor));
    }
    let missing = planned.iter().copied().filter(|server| !is_member(group, *server));
    let additions: Vec<MemberChange> = missing.map(MemberChange::AddReplica).collect();
    if !additions.is_empty() {
        return Some(GroupStep::Change(additions));
    }
    let ready: BTreeSet<u64> = group.learners.iter().copied().filter(is_eligible).collect();
    let is_complete = planned.iter().all(|server| group.voters.contains(server) || ready.contains(server));
    let may_leave = is_complete || mutants::is_on(Mutant::OldMemberOutFirst);
    let members = group.voters.iter().chain(&group.learners).copied();
    let leaving: BTreeSet<u64> =
        members.filter(|server| may_leave && !planned.contains(server) && *server != group.leader).collect();
    let voters: Vec<u64> = group.voters.iter().chain(&ready).copied().filter(|it| !leaving.contains(it)).collect();
    let can_confirm =
        |server: &&u64| **server == group.leader || active(**server).is_some_and(|it| !it.needs_data_copy);
    let has_majority = 2 * voters.iter().filter(can_confirm).count() > voters.len();
    // An even number of voters tolerates no more failures than one less.
    let is_useful = !leaving.is_empty() || !ready.is_empty() && voters.len() % 2 == 1;
    let changes = leaving.into_iter().map(MemberChange::Remove).chain(ready.into_iter().map(MemberChange::AddVoter));
    (has_majority && is_useful).then(|| GroupStep::Change(changes.collect()))
}

//! Tests when a leader with a slow disk hands its leadership over.

use super::DiskWatch;
use crate::ports::{GroupStatus, PeerProgress};

/// Ticks of a sync that never ends.
const HANGS: u32 = 1_000;

/// Returns the status of leader 1, whose followers are numbered from 2.
fn status(applied_index: u64, last_index: u64, matched: impl Iterator<Item = u64>) -> GroupStatus {
    let peer = |(id, matched)| PeerProgress { id, matched, recent_active: true, needs_data_copy: false };
    let progress: Vec<_> = (2..).zip(matched).map(peer).collect();
    let voters = [1].into_iter().chain(progress.iter().map(|peer| peer.id)).collect();
    GroupStatus { leader: 1, voters, applied_index, last_index, progress, ..GroupStatus::default() }
}

/// Stores one entry after the other, each with the ticks that the leader and each follower take. Returns the number of
/// ticks before the handover.
fn handover(entries: &[(u32, &[u32])]) -> Option<usize> {
    let mut watch = DiskWatch::default();
    let mut ticks = (1_u64..).zip(entries).flat_map(|(index, &(own, others))| {
        (0..own).map(move |tick| (index, others.iter().map(move |took| index - u64::from(tick < *took))))
    });
    ticks.position(|(index, matched)| watch.on_tick(Some(index), || status(index - 1, index, matched)).is_some())
}

/// 03/E-1335
#[test]
fn a_leader_hands_over_to_fast_disks_after_three_lost_seconds() {
    assert_eq!(handover(&[(HANGS, &[0, 0])]), Some(34));
    assert_eq!(handover(&[(HANGS, &[1, 5])]), Some(34));
    assert_eq!(handover(&[(15, &[0_u32, 1][..]); 9]), Some(44));
}

/// 03/E-1955: on the leader, each entry first waits for the sync of another shard; on the followers, it does not.
#[test]
fn a_leader_stays_if_equal_disks_are_out_of_phase() {
    for sync in [3, 8, 12, 30, 50] {
        assert_eq!(handover(&[(2 * sync, &[sync, sync][..]); 50]), None, "{sync}");
    }
}

/// 03/E-1955
#[test]
fn only_a_majority_of_faster_disks_counts() {
    assert_eq!(handover(&[(60, &[0_u32, 30][..]); 9]), None);
    assert_eq!(handover(&[(60, &[0_u32, 0, 30, 30][..]); 9]), None);
    assert_eq!(handover(&[(60, &[0, 0, 0, 30])]), Some(34));
    assert_eq!(handover(&[(HANGS, &[0, HANGS])]), None);
}

/// 03/E-1955: the followers store two entries with one sync, and the leader with two.
#[test]
fn an_entry_is_timed_from_before_its_sync_is_the_oldest() {
    let mut watch = DiskWatch::default();
    for tick in 0..100 {
        let (applied, matched) = if tick < 50 { (0, 0) } else { (1, 2) };
        assert_eq!(watch.on_tick(Some(applied), || status(applied, 2, [matched; 2].into_iter())), None);
    }
}

/// 03/E-1956
#[test]
fn a_leader_whose_disk_hangs_hands_over_to_slow_disks() {
    assert_eq!(handover(&[(HANGS, &[12, 12])]), Some(48));
    assert_eq!(handover(&[(HANGS, &[100, 100])]), Some(129));
}

/// 03/E-1955
#[test]
fn disks_that_were_slow_before_delay_no_handover() {
    assert_eq!(handover(&[(60, &[30, 30]), (HANGS, &[0, 0])]), Some(60 + 34));
}

/// 03/E-1330: a follower with syncs of two seconds, during each of which the other replicas commit `entries` entries.
#[test]
fn callers_leave_only_a_follower_that_the_others_outpace() {
    for (entries, is_left) in [(1, false), (2, false), (3, false), (10, true)] {
        let mut watch = DiskWatch::default();
        let left = (0..100_u64).filter(|tick| {
            let status = GroupStatus { last_index: tick * entries / 20, ..GroupStatus::default() };
            watch.on_tick(Some(tick / 20), || status);
            watch.delays_callers()
        });
        assert_eq!(left.count(), if is_left { 92 } else { 0 }, "{entries}");
        (0..30).for_each(|_| assert_eq!(watch.on_tick(None, GroupStatus::default), None));
        assert!(!watch.delays_callers());
    }
}

//! Tests that a limit removes no run that a caller has seen.

use lh_machine::{
    RejectionCode,
    admin::{Limit, limit::WhenFull},
    internal::{CancelWfRun, command::Kind},
    key::MetaKind,
    pb::{self, LhStatus},
};
use prost::Message;

use super::{
    runs::{claim_all, one_run, statuses},
    shards::{Shards, run_id},
};
use crate::{properties::random::Random, scripted::language};

/// Returns shards with a limit that refuses, and a run that has its only permit.
fn full_shards() -> Shards {
    let mut shards = Shards::new(2);
    shards.put_run_limit("total", one_run("", WhenFull::Refuse));
    shards.start("first", "ann", 0);
    shards.settle();
    shards
}

/// 04/L-11: neither a read, nor a search, nor a second start finds it. In version 8, all did.
#[test]
fn an_undecided_run_is_invisible() {
    for (version, code) in [(8, RejectionCode::AlreadyExists), (9, RejectionCode::Unavailable)] {
        let mut shards = full_shards();
        shards.version = version;
        shards.start("second", "ann", 0);
        assert_eq!([shards.status("second").is_some(), shards.is_indexed("second")], [version == 8; 2]);
        assert_eq!(shards.try_start("second", "ann", 0).unwrap_err().code, code);
        assert_eq!(statuses(&mut shards, ["second"]), [None]);
        assert!(shards.is_indexed("first"));
    }
}

/// 04/L-11: a run that has accepted a command waits instead.
#[test]
fn a_run_that_a_command_has_found_is_not_refused() {
    let mut shards = full_shards();
    shards.start("second", "ann", 0);
    let stop = pb::StopWfRunRequest { wf_run_id: Some(run_id("second")), thread_run_number: 0 };
    shards.command(shards.shard_of("second"), Kind::StopWfRun(stop)).reply.unwrap().unwrap();
    assert_eq!(statuses(&mut shards, ["second"]), [Some(LhStatus::Halted)]);
    assert_eq!(shards.uses("total"), [(String::new(), [1, 0, 1])]);
}

/// 04/L-11, 03/E-710
#[test]
fn a_run_that_is_cancelled_before_the_decision_stays() {
    let mut shards = full_shards();
    shards.start("second", "ann", 0);
    let cancel = CancelWfRun { wf_run_id: Some(run_id("second")), ..Default::default() };
    shards.command(shards.shard_of("second"), Kind::CancelWfRun(cancel)).reply.unwrap().unwrap();
    assert_eq!(statuses(&mut shards, ["second"]), [Some(LhStatus::Exception)]);
    assert!(shards.is_indexed("second"));
}

/// 04/L-11, 05/E-19: the next start with this id gets them.
#[test]
fn events_that_were_posted_in_advance_survive_a_refusal() {
    let mut shards = full_shards();
    shards.define(MetaKind::ExternalEventDef, "paid", &[], Some(language::event_def(&["paid"]).encode_to_vec()));
    let wf_spec = language::wf_spec("order", "customer:STR urgency:INT", "event paid -> exit");
    shards.define(MetaKind::WfSpec, "order", &[0, 1], Some(wf_spec.encode_to_vec()));
    let event = pb::PutExternalEventRequest {
        wf_run_id: Some(run_id("second")),
        external_event_def_id: Some(pb::ExternalEventDefId { name: "paid".to_owned() }),
        guid: Some("one".to_owned()),
        ..Default::default()
    };
    shards.command(shards.shard_of("second"), Kind::PutExternalEvent(event)).reply.unwrap().unwrap();
    shards.start("second", "ann", 0);
    assert_eq!(statuses(&mut shards, ["second"]), [None]);
    (0..2).for_each(|shard| shards.restart(shard));
    claim_all(&mut shards).iter().for_each(|task| shards.report(task));
    shards.settle();
    shards.start("second", "ann", 0);
    assert_eq!(statuses(&mut shards, ["second"]), [Some(LhStatus::Completed)]);
}

/// 04/L-11: in version 8, the new run ended the old one and was then refused.
#[test]
fn a_refused_run_has_replaced_nothing() {
    for (version, first) in [(8, LhStatus::Exception), (9, LhStatus::Running)] {
        let mut shards = Shards::new(2);
        shards.version = version;
        shards.put_run_limit("customer", one_run("customer", WhenFull::Replace));
        shards.put_run_limit(
            "rate",
            Limit { running: None, starts: 1, period_ms: 1000, ..one_run("", WhenFull::Refuse) },
        );
        for id in ["first", "second"] {
            shards.start(id, "ann", 0);
            shards.settle();
        }
        assert_eq!(statuses(&mut shards, ["first", "second"]), [Some(first), None]);
    }
}

/// 04/L-11: under random limits that change at any moment, a run that was visible stays, and none waits forever.
#[test]
fn a_visible_run_stays_under_any_limits() {
    for seed in 0..60 {
        let mut random = Random::new(seed);
        let mut shards = Shards::new(1 + random.below(3));
        let (mut seen, mut working) = ([false; 12], Vec::new());
        for _ in 0..200 {
            match random.below(12) {
                0 => {
                    let when_full = random.pick(&[WhenFull::Wait, WhenFull::Refuse, WhenFull::Replace]);
                    let limit = one_run(random.pick(&["", "customer", "urgency"]), when_full);
                    let (name, running) = (random.pick(&["a", "b", "c"]).to_owned(), Some(1 + random.below(3) as u32));
                    shards.count_limit(&Limit { name, running, workflow: "order".to_owned(), ..limit });
                }
                1..=3 => {
                    let at = random.below(seen.len());
                    let reply = shards.try_start(&at.to_string(), random.pick(&["ann", "bob"]), random.below(2) as i64);
                    seen[at] |= reply.is_err_and(|rejection| rejection.code == RejectionCode::AlreadyExists);
                }
                4 => working.extend(shards.claim(random.below(shards.states.len()), false)),
                5 if !working.is_empty() && random.one_in(3) => _ = shards.try_report(&working.remove(0)),
                _ => {
                    let count = shards.states.len();
                    shards.deliver_one((random.below(count) as u32, random.below(count) as u32));
                }
            }
            for (at, was_seen) in seen.iter_mut().enumerate() {
                let exists = shards.status(&at.to_string()).is_some();
                assert!(exists || !*was_seen, "seed {seed}: run {at} has vanished");
                *was_seen = exists;
            }
        }
        for _ in 0..=seen.len() {
            shards.settle();
            working.extend(claim_all(&mut shards));
            working.drain(..).for_each(|task| _ = shards.try_report(&task));
        }
        shards.settle();
        assert_eq!(shards.stored_permits(), 0, "seed {seed}");
    }
}

//! Starts runs with options for their keys, with delays and with events, repeats such requests, and predicts each reply.

use lh_machine::{
    RejectionCode, Reply,
    admin::{
        StartWfRunRequest, StartWfRunResponse,
        start_wf_run_request::{IfEnded, IfOpen},
    },
    internal::{StartWfRun, command::Kind},
    pb::{self, LhStatus},
    placement::have_same_slot,
};

use super::{
    model::{Checked, RunModel, require},
    operations::RUNS_MAX,
    scenario::Scenario,
};
use crate::{limits::shards::TENANT, scripted::language::literal};

const RULE: &str = "a start follows its options";

/// A request that was acknowledged, and has started a run or sent an event.
#[derive(Clone)]
pub struct KeyedStart {
    request: StartWfRunRequest,
    /// Index of the first run of its key, and of the run in its reply.
    first: usize,
    run: usize,
    is_new: bool,
}

fn root(id: String) -> pb::WfRunId {
    pb::WfRunId { id, parent_wf_run_id: None }
}

fn has_failed(run: &RunModel<'_>) -> bool {
    matches!(run.status(), Some(LhStatus::Error | LhStatus::Exception))
}

impl Scenario<'_> {
    /// Sends a new request, or an earlier one again.
    pub fn start_with_options(&mut self) -> Checked {
        if !self.keyed_starts.is_empty() && self.random.one_in(4) {
            let index = self.random.below(self.keyed_starts.len());
            return self.repeat_start(index);
        }
        if self.model.runs.len() >= RUNS_MAX {
            return Ok(());
        }
        let is_first = |at: &usize| {
            let run = &self.model.runs[*at];
            // The model does not keep whether the rerun had ended at the deletion, which frees the key.
            let is_unknown = run.is_deleted && run.latest_of_key.is_some_and(|it| self.model.runs[it].is_rerun);
            let is_root = run.parent.is_none() && !run.is_rerun && run.first_of_key.is_none();
            is_root && !is_unknown && self.holder(*at).is_some()
        };
        let firsts: Vec<usize> = (0..self.model.runs.len()).filter(is_first).collect();
        let first = (!firsts.is_empty() && !self.random.one_in(5)).then(|| self.random.pick(&firsts));
        self.start_for_key(first)
    }

    /// Returns the run that has the key of this first run: the latest one, or its rerun after a failure.
    fn holder(&self, first: usize) -> Option<usize> {
        let runs = &self.model.runs;
        let latest = runs[first].latest_of_key.filter(|at| !runs[*at].is_deleted).unwrap_or(first);
        let rerun = |at: &usize| runs[*at].rerun.filter(|rerun| has_failed(&runs[*at]) && !runs[*rerun].is_deleted);
        std::iter::successors(Some(latest), rerun).last().filter(|at| runs[*at].status().is_some())
    }

    /// Gives the newest run, a rerun, the key of its origin if it has taken over from the latest run of the key.
    pub fn pass_key(&mut self, origin: usize) {
        let runs = &self.model.runs;
        let (first, rerun) = (runs[origin].first_of_key.unwrap_or(origin), runs.len() - 1);
        let latest = runs[first].latest_of_key.filter(|at| !runs[*at].is_deleted).unwrap_or(first);
        let origins = std::iter::successors(Some(latest), |at| runs[*at].origin);
        if origins.take_while(|at| has_failed(&runs[*at]) && !runs[*at].is_deleted).any(|at| at == origin) {
            self.model.runs[first].latest_of_key = Some(rerun);
            self.model.runs[rerun].first_of_key = Some(first);
            self.pass_events(latest, rerun);
        }
    }

    /// Lets the requests whose events a run has inherited lead to it.
    fn pass_events(&mut self, earlier: usize, heir: usize) {
        for index in 0..self.keyed_starts.len() {
            let start = &self.keyed_starts[index];
            let Some(sent) = start.request.event.as_ref().filter(|_| start.run == earlier) else { continue };
            let claimed = |at: usize| self.client().external_event(&self.model.runs[at].id, sent).map(|it| it.claimed);
            if claimed(earlier) == Some(false) && claimed(heir).is_some() {
                self.keyed_starts[index].run = heir;
                self.keyed_starts[index].is_new = false;
            }
        }
    }

    /// Returns a new id of the same slot.
    pub fn fresh_id_beside(&mut self, id: &pb::WfRunId) -> pb::WfRunId {
        let number = self.fresh_number();
        let mut ids = (0..u32::MAX).map(|suffix| format!("later-{number}-{suffix}"));
        root(ids.find(|later| have_same_slot(TENANT, &id.id, later)).unwrap())
    }

    fn start_for_key(&mut self, first: Option<usize>) -> Checked {
        let key = first.map(|at| self.model.runs[at].id.clone()).unwrap_or_else(|| self.fresh_id());
        let (inputs, holder) = (self.fresh_inputs(), first.and_then(|at| self.holder(at)));
        let event = self.random.one_in(2).then(|| pb::PutExternalEventRequest {
            external_event_def_id: Some(pb::ExternalEventDefId { name: "go".to_owned() }),
            guid: Some(format!("event-{}", inputs.amount)),
            content: Some(literal("int:1")),
            ..Default::default()
        });
        let request = StartWfRunRequest {
            run: Some(self.start_request(&key, inputs)),
            if_open: self.random.pick(&[IfOpen::JoinOpen, IfOpen::Refuse, IfOpen::Replace]).into(),
            if_ended: self.random.pick(&[IfEnded::JoinEnded, IfEnded::Start, IfEnded::StartIfFailed]).into(),
            delay_ms: self.random.pick(&[0, 0, 0, 7_000]),
            event,
            request_id: format!("request-{}", inputs.amount),
        };
        let old = holder.map(|at| &self.model.runs[at]);
        let is_open = old.is_some_and(RunModel::is_open);
        let is_new = old.is_none_or(|old| match (is_open, request.if_ended()) {
            (true, _) => request.if_open() == IfOpen::Replace,
            (false, IfEnded::StartIfFailed) => has_failed(old) && old.rerun.is_none(),
            (false, if_ended) => if_ended == IfEnded::Start,
        });
        // 03/E-7060: each request has other inputs, so it must ask to join.
        let joins = if is_open { request.if_open() == IfOpen::JoinOpen } else { !is_new };
        let original = std::iter::successors(holder, |at| self.model.runs[*at].origin).last();
        let is_compared = original.is_some_and(|at| at >= self.model.old_runs);
        if is_compared && joins && request.event.is_none() {
            let (if_open, if_ended) = (IfOpen::ReturnOpen.into(), IfEnded::ReturnEnded.into());
            let (_, reply) =
                self.send_start("keyed start", &StartWfRunRequest { if_open, if_ended, ..request.clone() });
            require(reply.as_ref().is_err_and(|it| *it == RejectionCode::InvalidArgument), RULE, || {
                format!("{reply:?}")
            })?;
        }
        if !is_open && request.if_ended() == IfEnded::StartIfFailed && !is_new && request.event.is_none() {
            let (_, reply) = self.send_start("keyed start", &request);
            let is_refused = reply.as_ref().is_err_and(|it| *it == RejectionCode::InvalidArgument);
            return require(is_refused || !is_compared, RULE, || format!("{reply:?}"));
        }
        let (later, reply) = self.send_start("keyed start", &request);
        let is_refused = reply.as_ref().is_err_and(|code| *code == RejectionCode::AlreadyExists);
        require(is_refused == (is_open && request.if_open() == IfOpen::Refuse), RULE, || format!("{reply:?}"))?;
        let run = holder.filter(|_| !is_new).unwrap_or(self.model.runs.len());
        if is_new {
            let delayed_until_ms = self.shards.now_ms + request.delay_ms;
            let (id, is_promised) = (if holder.is_some() { later } else { key }, matches!(reply, Ok(Reply::Start(_))));
            let (workflow, first_of_key) = ("order", first);
            let new =
                RunModel { id, workflow, inputs, is_promised, first_of_key, delayed_until_ms, ..Default::default() };
            self.model.runs.push(new);
            self.model.runs[first.unwrap_or(run)].latest_of_key = Some(run);
            if let Some(at) = holder {
                self.model.runs[at].is_followed = true;
                self.pass_events(at, run);
            }
            if let Some(at) = holder.filter(|_| is_open) {
                self.model.on_cancelled(at);
            }
        }
        self.observe()?;
        let Ok(Reply::Start(response)) = reply else {
            return require(is_refused || first.is_none() && reply.is_ok(), RULE, || format!("{reply:?}"));
        };
        let start = KeyedStart { request, first: first.unwrap_or(run), run, is_new };
        self.check_response(&start, &response, false)?;
        self.keyed_starts.extend((is_new || start.request.event.is_some()).then_some(start));
        Ok(())
    }

    /// Returns the id that a later run gets, and the reply.
    fn send_start(
        &mut self,
        operation: &'static str,
        request: &StartWfRunRequest,
    ) -> (pb::WfRunId, Result<Reply, RejectionCode>) {
        let key = root(request.run.as_ref().unwrap().id().to_owned());
        let later_id = self.fresh_id_beside(&key).id;
        let command = StartWfRun { request: Some(request.clone()), later_id: later_id.clone(), ..Default::default() };
        let reply = self.command(operation, &key, Kind::StartWfRun(Box::new(command)));
        (root(later_id), reply.map_err(|rejection| rejection.code))
    }

    /// Repeats a request, unless its key was freed by a deletion.
    fn repeat_start(&mut self, index: usize) -> Checked {
        let start = self.keyed_starts[index].clone();
        let is_deleted = |run: &RunModel<'_>| run.is_deleted && run.first_of_key == Some(start.first);
        if self.model.runs[start.first].is_deleted || self.model.runs.iter().any(is_deleted) {
            return Ok(());
        }
        let receiver = self.receiver_of_lost_event(&start);
        let (later, reply) = self.send_start("repeated start", &start.request);
        self.observe()?;
        require(self.client().wf_run(&later).is_none(), "a repeated start has no effect", || later.id.clone())?;
        let Ok(Reply::Start(response)) = reply else {
            return require(false, "a repeated start has no effect", || format!("{reply:?}"));
        };
        let Some(receiver) = receiver.filter(|_| !response.is_repeated) else {
            return self.check_response(&start, &response, true);
        };
        self.keyed_starts[index] = KeyedStart { run: receiver, is_new: false, ..start };
        self.check_response(&self.keyed_starts[index], &response, false)
    }

    /// Returns the open run that a repetition may reach, because a replaced run has not read its event (03/E-2324).
    fn receiver_of_lost_event(&self, start: &KeyedStart) -> Option<usize> {
        let earlier = &self.model.runs[start.run];
        let event = self.client().external_event(&earlier.id, start.request.event.as_ref()?)?;
        let is_lost = earlier.is_followed && !event.claimed;
        self.holder(start.first).filter(|holder| is_lost && self.model.runs[*holder].is_open())
    }

    /// Repeats all requests after all runs have ended: each sender learns what has become of its event.
    pub fn repeat_starts(&mut self) -> Checked {
        (0..self.keyed_starts.len()).try_for_each(|index| self.repeat_start(index))
    }

    fn check_response(&self, start: &KeyedStart, response: &StartWfRunResponse, is_repeated: bool) -> Checked {
        let run = &self.model.runs[start.run];
        let found = (response.wf_run_id.as_ref(), response.is_new, response.is_repeated);
        require(found == (Some(&run.id), start.is_new, is_repeated), RULE, || format!("{response:?}"))?;
        let Some(sent) = start.request.event.as_ref().filter(|_| !run.is_deleted) else { return Ok(()) };
        let is_taken = self.client().external_event(&run.id, sent).map(|event| event.claimed);
        let may_continue =
            run.is_open() || run.status() == Some(LhStatus::Error) && !run.is_followed && run.rerun.is_none();
        let is_lost = is_taken == Some(false) && !may_continue;
        // A rerun of another run may have taken over, too.
        let is_unknown = is_taken == Some(false) && run.is_rerun && run.status() == Some(LhStatus::Error);
        let is_true = response.is_event_taken == is_taken && (is_unknown || response.is_event_lost == Some(is_lost));
        require(is_taken.is_some() && is_true, "no event is unread without notice", || format!("{response:?}"))
    }
}

//! Executes the work of one user in an inbox. Ownership is checked in the command that changes the task, so a task that
//! is reassigned or claimed at the same moment is never changed by the wrong user (06/U-90 to U-93).

use super::{
    check_request, check_signer, check_size, failed_precondition, perform, records_of, unavailable, with_task,
};
use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    admin::{Account, HandOver},
    command::{AdmissionClass, CommandBehavior, CommandProperties, empty_command},
    internal::{InboxCommand, inbox_command::Action, user_task_command::Request},
    node::user_task::{
        self, is_blank, owners,
        signers::{self, RequestSender},
    },
    pb::{self, UserTaskRunStatus, save_user_task_run_progress_request::SaveUserTaskRunAssignmentPolicy},
    run::{NodeRunRef, Run},
    state::Context,
    version::{DEPUTIES, HAND_OVERS, INBOXES, PARTIAL_REPEATED_ANSWERS},
};

/// Maximum length of the name of a colleague: that of a mail address.
const NAME_CHARS_MAX: usize = 320;

impl CommandBehavior for InboxCommand {
    fn properties(&self) -> CommandProperties<'_> {
        let wf_run_id = self.id.as_ref().and_then(|id| id.wf_run_id.as_ref());
        CommandProperties::new("InboxTask", AdmissionClass::ExistingWork).deferrable().advancing(wf_run_id)
    }

    fn records(&self, state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        records_of(state, tenant, self.id.as_ref())
    }

    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let version = MachineVersion::from_stamp(stamp);
        if version.is_before(INBOXES) || (self.action() == Action::HandOver && version.is_before(HAND_OVERS)) {
            return Err(empty_command());
        }
        let id = self.id.as_ref().ok_or_else(|| Rejection::invalid("Missing required field id."))?;
        if is_blank(&self.user_id) {
            return Err(Rejection::invalid("Missing required field user_id."));
        }
        with_task(state, stamp, (tenant, id), effects, |run, node_ref, context| {
            work(self, run, node_ref, context).map(|()| Reply::Done)
        })
    }
}

fn work(
    command: &InboxCommand,
    run: &mut Run,
    node_ref: NodeRunRef,
    context: &mut Context<'_>,
) -> Result<(), Rejection> {
    let Some(task) = user_task::user_task(run, node_ref) else { return Ok(()) };
    let is_masked = run.nodes.get(&node_ref).is_some_and(|record| record.has_masked_answer);
    let is_repeated = if is_masked && context.machine_version.is_at_least(PARTIAL_REPEATED_ANSWERS) {
        // The caller cannot read a masked answer, so its repetition may lack the results that it has left unchanged.
        command.results.iter().all(|(name, value)| task.results.get(name) == Some(value))
    } else {
        command.results == task.results
    };
    let hand_over = owners::hand_over(run, node_ref);
    let mut sender = RequestSender::new(&command.actor, command.account.as_deref(), context);
    let requests = match absent_user(command, run, node_ref).filter(|_| context.machine_version.is_at_least(DEPUTIES)) {
        Some(absent) => {
            sender = RequestSender { actor: &command.user_id, absent_account: Some(absent), ..sender };
            if user_task::is_open(task) && command.action() == Action::Save {
                signers::require_eligible(run, node_ref, &absent.name, sender, context)?;
            }
            requests_of_deputy(command, task, signers::signing(run, node_ref).is_some(), is_repeated)?
        }
        None => {
            require_access(command, task, hand_over)?;
            let is_sender = hand_over.is_some_and(|hand_over| hand_over.sender == command.user_id);
            let is_returned = owners::is_returned(run, node_ref, context.machine_version);
            requests(command, task, TaskFacts { is_repeated, is_sender, is_returned })?
        }
    };
    for request in &requests {
        check_request(request)?;
        check_size(run, node_ref, request)?;
        check_signer(run, node_ref, request, sender, context)?;
    }
    // The form shows the draft, so a field that the user has emptied must not get its saved value back.
    let task = user_task::user_task_mut(run, node_ref).filter(|_| matches!(requests[..], [Request::Complete(_)]));
    let draft = task.map(|task| std::mem::take(&mut task.results));
    // Only the first request can be rejected: a claim has passed its checks, and nothing prevents saving after it.
    let outcome = requests.iter().try_for_each(|request| perform(run, node_ref, request, sender, context).map(drop));
    if let (Err(_), Some(draft), Some(task)) = (&outcome, draft, user_task::user_task_mut(run, node_ref)) {
        task.results = draft;
    }
    if outcome.is_ok() && command.action() == Action::HandOver {
        let hand_over = HandOver { sender: command.user_id.clone(), recipient: command.colleague.clone() };
        owners::set_hand_over(run, node_ref, Some(hand_over));
    }
    outcome
}

/// Checks that the task is the user's or that of a group of the user. A hand-over gives its recipient no right, because
/// the server cannot know the groups of a person who is not calling it (06/E-5751).
fn require_access(
    command: &InboxCommand,
    task: &pb::UserTaskRun,
    hand_over: Option<&HandOver>,
) -> Result<(), Rejection> {
    let holder = hand_over.map(|hand_over| &hand_over.sender).or(task.user_id.as_ref());
    let is_of_group = task.user_group.as_ref().is_some_and(|group| command.groups.contains(group));
    if command.may_change_all_tasks || holder == Some(&command.user_id) || is_of_group {
        return Ok(());
    }
    let text = format!("The user task belongs neither to {} nor to a group of this user.", command.user_id);
    Err(Rejection::new(RejectionCode::PermissionDenied, text))
}

/// Returns the absent user of a task, if the command works on it as that user's deputy (06/E-9120).
///
/// A deputy saves, answers and comments. The task of a group needs a member, because no user can pass on the right to
/// answer for a group. Of closed tasks, only those that the deputy has signed count.
fn absent_user<'a>(command: &'a InboxCommand, run: &Run, node_ref: NodeRunRef) -> Option<&'a Account> {
    let task = user_task::user_task(run, node_ref)?;
    let absent = command.absent_people.iter().find(|absent| task.user_id.as_ref() == Some(&absent.name))?;
    let has_right =
        command.may_change_all_tasks || task.user_group.as_ref().is_none_or(|group| command.groups.contains(group));
    let signature = signers::signing(run, node_ref).and_then(|signing| signing.signature.as_ref());
    let is_available = user_task::is_open(task) || signature.is_some_and(|it| it.actor == command.user_id);
    let is_work = matches!(command.action(), Action::Save | Action::Complete | Action::Comment);
    (is_work && has_right && is_available).then_some(absent)
}

/// Returns the requests of a deputy. Only a signature is given in the name of the absent user, because it records the
/// deputy too. Drafts, comments and other answers are the deputy's own (06/E-9121).
fn requests_of_deputy(
    command: &InboxCommand,
    task: &pb::UserTaskRun,
    is_signed: bool,
    is_repeated: bool,
) -> Result<Vec<Request>, Rejection> {
    let (user_task_run_id, user_id, results) = (command.id.clone(), command.user_id.clone(), command.results.clone());
    Ok(vec![match command.action() {
        Action::Comment => {
            let comment = command.comment.clone();
            Request::PutComment(pb::PutUserTaskRunCommentRequest { user_task_run_id, user_id, comment })
        }
        Action::Complete if task.status() == UserTaskRunStatus::Done && is_repeated => return Ok(Vec::new()),
        _ if !user_task::is_open(task) => return Err(unavailable(task)),
        Action::Complete => {
            let user_id = if is_signed { task.user_id().to_owned() } else { user_id };
            Request::Complete(pb::CompleteUserTaskRunRequest { user_task_run_id, results, user_id })
        }
        _ => {
            let policy = SaveUserTaskRunAssignmentPolicy::IgnoreClaim.into();
            Request::Save(pb::SaveUserTaskRunProgressRequest { user_task_run_id, results, user_id, policy })
        }
    }])
}

/// What decides the meaning of a command, besides its task.
struct TaskFacts {
    /// The command has the results that the task has stored.
    is_repeated: bool,
    /// The user has handed the task to the colleague who has it now.
    is_sender: bool,
    /// The task has returned to the author of a refused answer, so a colleague may take it.
    is_returned: bool,
}

/// Returns the requests of the contract that the command stands for; none if it has had its effect already.
fn requests(command: &InboxCommand, task: &pb::UserTaskRun, facts: TaskFacts) -> Result<Vec<Request>, Rejection> {
    let TaskFacts { is_repeated, is_sender, is_returned } = facts;
    let is_own = task.user_id.as_ref() == Some(&command.user_id);
    let (user_task_run_id, user_id) = (command.id.clone(), command.user_id.clone());
    let assign = |user_id| {
        let (user_task_run_id, user_group) = (command.id.clone(), task.user_group.clone());
        Request::Assign(pb::AssignUserTaskRunRequest { user_task_run_id, override_claim: true, user_group, user_id })
    };
    let claim = (!is_own).then(|| assign(Some(user_id.clone())));
    let results = command.results.clone();
    match command.action() {
        Action::Unspecified => Err(Rejection::invalid("Missing required field action.")),
        Action::Comment => {
            let comment = command.comment.clone();
            Ok(vec![Request::PutComment(pb::PutUserTaskRunCommentRequest { user_task_run_id, user_id, comment })])
        }
        Action::Complete if is_own && task.status() == UserTaskRunStatus::Done && is_repeated => Ok(Vec::new()),
        Action::Claim if is_sender || is_returned => Ok(claim.into_iter().collect()),
        Action::HandOver if is_sender && task.user_id() == command.colleague => Ok(Vec::new()),
        _ if !user_task::is_open(task) || task.user_id.is_some() && !is_own => Err(unavailable(task)),
        Action::Claim => Ok(claim.into_iter().collect()),
        Action::Release if !is_own => Ok(Vec::new()),
        Action::Release if task.user_group.is_none() => {
            Err(failed_precondition("The user task has no group to which it could return."))
        }
        Action::Release => Ok(vec![assign(None)]),
        Action::HandOver if is_blank(&command.colleague) || command.colleague == user_id => {
            Err(Rejection::invalid("Name the colleague who gets the user task."))
        }
        Action::HandOver if command.colleague.chars().count() > NAME_CHARS_MAX => {
            Err(Rejection::invalid(format!("The name of a colleague can have {NAME_CHARS_MAX} characters.")))
        }
        Action::HandOver if task.user_group.is_none() => {
            Err(failed_precondition("The user task has no group, so no colleague may answer it."))
        }
        Action::HandOver => Ok(claim.into_iter().chain([assign(Some(command.colleague.clone()))]).collect()),
        Action::Save => {
            let save = pb::SaveUserTaskRunProgressRequest { user_task_run_id, results, user_id, policy: 0 };
            Ok(claim.into_iter().chain([Request::Save(save)]).collect())
        }
        Action::Complete => {
            Ok(vec![Request::Complete(pb::CompleteUserTaskRunRequest { user_task_run_id, results, user_id })])
        }
    }
}

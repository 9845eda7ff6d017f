//! Describes commands to the shard: name, admission and deferral.

use crate::pb;

/// The properties of a command that a shard needs before it applies the command.
#[derive(Clone, Copy, Debug)]
pub struct CommandProperties<'a> {
    /// Name in logs.
    pub name: &'static str,
    /// What the command creates. When memory, time or disk space is short, commands that create work are refused before
    /// commands for existing work.
    pub admission_class: AdmissionClass,
    /// Whether later commands may overtake it while its client waits, and whether a large one
    /// may go through the log in chunks.
    pub can_be_deferred: bool,
    /// The run that it advances. Runs of a WfSpec that loops get only a share of the time.
    pub advanced_run: AdvancedRun<'a>,
}

/// Classes of commands by what they create.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdmissionClass {
    /// Nothing: the command belongs to existing runs or tasks.
    ExistingWork,
    /// A definition.
    Definition,
    /// A part of a file, which existing work may need too. It is refused for lack of disk space, but not for overload.
    Upload,
    /// A run, now or by a schedule.
    Run,
    /// Nothing: the command frees space, revokes rights, or continues work that another shard has accepted. It is admitted as long as
    /// the log can be written.
    Removal,
}

/// The run that a command advances.
#[derive(Clone, Copy, Debug)]
pub enum AdvancedRun<'a> {
    /// The command advances no run, or no run that a client waits for.
    None,
    /// A new run of this WfSpec.
    New(&'a str),
    /// This run.
    Existing(&'a pb::WfRunId),
}

impl<'a> From<Option<&'a pb::WfRunId>> for AdvancedRun<'a> {
    fn from(id: Option<&'a pb::WfRunId>) -> Self {
        id.map_or(Self::None, Self::Existing)
    }
}

impl<'a> CommandProperties<'a> {
    /// Creates the properties of a command that is never deferred and advances no run that a client waits for.
    pub fn new(name: &'static str, admission_class: AdmissionClass) -> Self {
        Self { name, admission_class, can_be_deferred: false, advanced_run: AdvancedRun::None }
    }

    /// Permits later commands to overtake this one.
    pub fn deferrable(self) -> Self {
        Self { can_be_deferred: true, ..self }
    }

    /// Sets the run that the command advances.
    pub fn advancing(self, run: impl Into<AdvancedRun<'a>>) -> Self {
        Self { advanced_run: run.into(), ..self }
    }
}

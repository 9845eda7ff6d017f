//! Selects how values are read and masked.

use super::BehaviorChange;

/// A mask can cover single fields of JSON. Before version 19, it covered a whole value (03/E-3110).
pub const FIELD_MASKS: BehaviorChange = BehaviorChange::since(19);

/// The rules for a value depend on its sender. Before version 22, the sender stayed in the value as a type note without
/// effect (03/E-6301).
pub const VALUE_SENDERS: BehaviorChange = BehaviorChange::since(22);

/// The files in models are base64 in the results of external tasks and of runs. Before version 22, they were UTF-8 text
/// unless Python had noted otherwise (03/E-6302, E-6303).
pub const BASE64_FILES: BehaviorChange = BehaviorChange::since(22);

/// An event gets its defaults when it is claimed. Before version 22, it got them on arrival (03/E-6306).
pub const DEFAULTS_AT_CLAIM: BehaviorChange = BehaviorChange::since(22);

/// A node records the values in its event that only other versions read. Before version 22, they left no trace
/// (03/E-6315).
pub const IGNORED_FIELDS: BehaviorChange = BehaviorChange::since(22);

/// The result of a job is checked like that of a task in a workflow. Before version 22, any result was accepted
/// (03/E-6307).
pub const JOB_RESULTS: BehaviorChange = BehaviorChange::since(22);

/// A run stores the key from which its id was derived. Before version 22, it had only the id (03/E-6308).
pub const GIVEN_KEYS: BehaviorChange = BehaviorChange::since(22);

/// A float may be one of the texts `NaN`, `Infinity` and `-Infinity`, as results show it. Before version 22, only a
/// number was accepted (03/E-6309).
pub const SPECIAL_FLOATS: BehaviorChange = BehaviorChange::since(22);

/// The WfSpec of an agent describes its inputs, and learns what its parent expects of its result. Before version 22,
/// both names had no effect (11/E-6611, E-6610).
pub const AGENT_SCHEMAS: BehaviorChange = BehaviorChange::since(22);

/// Schemas can ask that masks follow values through tasks, events and forms. Before version 23, they stopped there
/// (01/MSK-8).
pub const FOLLOWED_MASKS: BehaviorChange = BehaviorChange::since(23);

/// The inputs of a start and the content of an event cannot claim that their objects have been validated. Before
/// version 23, no worker acted on that claim (03/E-7600).
pub const VALIDATED_OBJECTS: BehaviorChange = BehaviorChange::since(23);

/// A call can set the heartbeat timeout of its task, and the errors that are not retried. Before version 23, only the
/// worker knew these options (04/E-7610).
pub const ATTEMPT_OPTIONS: BehaviorChange = BehaviorChange::since(23);

/// Values can name blobs, which their records then hold. Before version 23, such a name was only a text (03/E-9400).
pub const BLOBS: BehaviorChange = BehaviorChange::since(23);

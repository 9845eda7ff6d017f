//! Gives a check access to the WfSpec around it: its thread, the other threads, the declared variables.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::static_type::StaticType;
use super::{DefinitionLookup, Reason};
use crate::{pb, value};

/// All threads of a WfSpec, with the declared type of each variable.
pub(super) struct WfSpecView<'a> {
    /// Source of the definitions that the WfSpec refers to.
    pub definitions: &'a dyn DefinitionLookup,
    /// The threads by name.
    pub threads: &'a BTreeMap<String, pb::ThreadSpec>,
    types: BTreeMap<&'a str, Declarations<'a>>,
    /// Whether this is a stored WfSpec that the new one starts as a child.
    pub is_child: bool,
    /// Outputs of child WfSpecs by name and major version. Each is computed once, for all nodes that refer to it.
    child_outputs: RefCell<BTreeMap<(String, i32), StaticType>>,
    /// Inputs of the threads and child WfSpecs that nodes start, cached for the same reason.
    inputs: RefCell<BTreeMap<StartTarget, Rc<Inputs>>>,
}

/// The target of a node that starts something: a thread of its own WfSpec, or a WfSpec by name and major version.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StartTarget {
    Thread(String),
    WfSpec(String, i32),
}

/// The declarations of one variable name. Names are unique within a WfSpec, except for `INPUT`: each handler or child
/// thread may declare a variable of that name to receive its input.
#[derive(Default)]
struct Declarations<'a> {
    by_thread: BTreeMap<&'a str, pb::TypeDefinition>,
    /// Whether two declarations differ. Computed in advance, because many nodes can refer to many declarations.
    differ: bool,
}

impl<'a> Declarations<'a> {
    fn add(&mut self, thread_name: &'a str, declared: pb::TypeDefinition) {
        self.differ |= self.common().is_some_and(|common| !value::types::equal(common, &declared));
        self.by_thread.insert(thread_name, declared);
    }

    /// Returns the type if all declarations agree.
    fn common(&self) -> Option<&pb::TypeDefinition> {
        self.by_thread.values().next().filter(|_| !self.differ)
    }
}

/// The inputs that a thread accepts at its start.
pub(super) struct Inputs {
    /// Types of its variables by name.
    pub types: BTreeMap<String, pb::TypeDefinition>,
    /// Names of the mandatory inputs.
    pub required: BTreeSet<String>,
    /// Whether they are the parameters of a Python workflow.
    pub is_python: bool,
}

impl Inputs {
    /// Returns the inputs of a thread.
    pub fn of(thread: &pb::ThreadSpec) -> Self {
        let mut inputs = Self { types: BTreeMap::new(), required: BTreeSet::new(), is_python: false };
        for (declaration, variable) in declarations(thread) {
            inputs.types.insert(variable.name.clone(), value::types::var_def_type(variable));
            if declaration.required {
                inputs.required.insert(variable.name.clone());
            }
        }
        inputs
    }
}

impl<'a> WfSpecView<'a> {
    /// Creates the view of the WfSpec that is registered.
    pub fn new(threads: &'a BTreeMap<String, pb::ThreadSpec>, definitions: &'a dyn DefinitionLookup) -> Self {
        Self::of(threads, definitions, false)
    }

    /// Creates the view of a stored WfSpec that the registered one starts as a child.
    pub fn of_child(threads: &'a BTreeMap<String, pb::ThreadSpec>, definitions: &'a dyn DefinitionLookup) -> Self {
        Self::of(threads, definitions, true)
    }

    fn of(
        threads: &'a BTreeMap<String, pb::ThreadSpec>,
        definitions: &'a dyn DefinitionLookup,
        is_child: bool,
    ) -> Self {
        let mut types: BTreeMap<&str, Declarations<'_>> = BTreeMap::new();
        for (thread_name, thread) in threads {
            for (_, variable) in declarations(thread) {
                types.entry(&variable.name).or_default().add(thread_name, value::types::var_def_type(variable));
            }
        }
        Self { definitions, threads, types, is_child, child_outputs: RefCell::default(), inputs: RefCell::default() }
    }

    /// Returns the output type of a child WfSpec; `compute` is called once per child.
    pub fn child_output(&self, name: &str, major_version: i32, compute: impl FnOnce() -> StaticType) -> StaticType {
        let key = (name.to_owned(), major_version);
        if let Some(computed) = self.child_outputs.borrow().get(&key) {
            return computed.clone();
        }
        let computed = compute();
        self.child_outputs.borrow_mut().insert(key, computed.clone());
        computed
    }

    /// Returns the inputs of the target of a node; `find` is called once for each target.
    ///
    /// # Errors
    /// The error that `find` returns.
    pub fn inputs(
        &self,
        started: StartTarget,
        find: impl FnOnce() -> Result<Inputs, Reason>,
    ) -> Result<Rc<Inputs>, Reason> {
        if let Some(known) = self.inputs.borrow().get(&started) {
            return Ok(known.clone());
        }
        let found = Rc::new(find()?);
        self.inputs.borrow_mut().insert(started, found.clone());
        Ok(found)
    }

    /// Creates the view of one thread.
    pub fn thread(&'a self, name: &'a str, spec: &'a pb::ThreadSpec) -> ThreadSpecView<'a> {
        ThreadSpecView { spec: self, name, thread: spec }
    }
}

/// One thread of a WfSpec, with its context.
#[derive(Clone, Copy)]
pub(super) struct ThreadSpecView<'a> {
    /// The WfSpec that contains it.
    pub spec: &'a WfSpecView<'a>,
    /// The name of the thread.
    pub name: &'a str,
    /// The definition of the thread.
    pub thread: &'a pb::ThreadSpec,
}

impl<'a> ThreadSpecView<'a> {
    /// Returns the source of definitions.
    pub fn definitions(&self) -> &'a dyn DefinitionLookup {
        self.spec.definitions
    }

    /// Returns whether the WfSpec has Python rules, under which its threads behave like the tasks of asyncio
    /// (03/E-1004). A WfSpec asks for them by containing an unused ThreadSpec with a reserved name.
    pub fn has_python_rules(&self) -> bool {
        self.spec.threads.contains_key(crate::extensions::PYTHON_RULES)
    }

    /// Returns the declared type of a variable as this thread sees it. It is unknown if this thread does not declare
    /// the variable and others declare it with different types.
    ///
    /// # Errors
    /// No thread declares it.
    pub fn variable_type(&self, name: &str) -> Result<Option<&'a pb::TypeDefinition>, Reason> {
        let declared = self.spec.types.get(name);
        let declared = declared.ok_or_else(|| format!("refers to missing var {name}"))?;
        Ok(declared.by_thread.get(self.name).or_else(|| declared.common()))
    }

    /// Returns a node of this thread.
    ///
    /// # Errors
    /// The thread has no node of this name (T-9).
    pub fn node(&self, name: &str) -> Result<&'a pb::Node, Reason> {
        let missing = || format!("refers to node {name} that does not exist in ThreadSpec {}", self.name);
        self.thread.nodes.get(name).ok_or_else(missing)
    }
}

/// Returns the variables that a thread declares.
pub(super) fn declarations(thread: &pb::ThreadSpec) -> impl Iterator<Item = (&pb::ThreadVarDef, &pb::VariableDef)> {
    thread.variable_defs.iter().filter_map(|declaration| Some((declaration, declaration.var_def.as_ref()?)))
}

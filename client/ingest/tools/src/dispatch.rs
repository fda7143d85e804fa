//! Dispatchers: tools that run another tool, whose name and arguments they are given.
//!
//! Invariant: a dispatcher's call is judged as its inner call, or else it is unreadable. Its digest
//! and its stored arguments are those of the whole call.

use serde_json::Value;

use crate::{
    call::{Call, DISPATCHED_PREFIX},
    json_path::{CallValues, JsonPath, PathRoot},
    long_numbers::parse_exact,
    map::ToolMap,
    name,
    spec::DispatchSpec,
    workspace::Workspace,
};

/// A tool of this name is a dispatcher on any server, and without a map.
pub(crate) const CALL_TOOL: &str = "call_tool";
/// What dispatchers call their two arguments.
pub(crate) const NAME_MEMBERS: [&str; 4] = ["name", "tool", "tool_name", "toolName"];
pub(crate) const ARGUMENTS_MEMBERS: [&str; 6] = [
    "arguments",
    "args",
    "input",
    "parameters",
    "params",
    "tool_args",
];

/// The limit of MCP. A model wrote the name, and it enters the log.
const NAME_BYTES_MAX: usize = 128;

/// The call that a dispatcher makes.
#[derive(Clone, Debug)]
pub struct InnerCall {
    /// The dispatcher's name, without its server's.
    pub dispatcher: String,
    /// The tool that it runs.
    pub tool: String,
    server: String,
    arguments: Value,
    /// Where the arguments are in those of the dispatcher, as a JSON pointer.
    pub(crate) pointer: String,
}

/// The argument that leaves open what a dispatcher runs.
pub(crate) struct UnreadDispatch(pub(crate) JsonPath);

impl InnerCall {
    /// Returns it as a call on the dispatcher's server.
    pub fn as_call(&self) -> Call<'_> {
        Call {
            server: &self.server,
            tool: &self.tool,
            arguments: &self.arguments,
        }
    }

    pub(crate) fn tool_type(&self) -> String {
        format!("{DISPATCHED_PREFIX}{}", self.dispatcher)
    }
}

impl ToolMap {
    /// Returns the call that a call makes, if its tool is a dispatcher and its arguments say which.
    pub fn inner_call(&self, call: &Call<'_>) -> Option<InnerCall> {
        self.dispatch(call)?.ok()
    }

    /// Returns `None` if the tool is no dispatcher.
    pub(crate) fn dispatch(&self, call: &Call<'_>) -> Option<Result<InnerCall, UnreadDispatch>> {
        if !self.is_dispatcher(call.server, call.tool) {
            return None;
        }

        let inner = match self.dispatch_spec(call.server, call.tool) {
            Some(spec) => self.read_inner(spec, call),
            None => DispatchSpec::from_members(call.arguments)
                .and_then(|spec| self.read_inner(&spec, call)),
        };
        Some(inner)
    }

    fn is_dispatcher(&self, server: &str, tool: &str) -> bool {
        name::split(server, tool).1 == CALL_TOOL || self.dispatch_spec(server, tool).is_some()
    }

    fn dispatch_spec(&self, server: &str, tool: &str) -> Option<&DispatchSpec> {
        self.entry(server, tool)?.dispatches.as_ref()
    }

    fn read_inner(
        &self,
        spec: &DispatchSpec,
        call: &Call<'_>,
    ) -> Result<InnerCall, UnreadDispatch> {
        let (server, dispatcher) = name::split(call.server, call.tool);
        let values = CallValues {
            arguments: call.arguments,
            result: None,
            known: None,
            matched: None,
            workspace: &Workspace::default(),
        };
        let unread = |path: &JsonPath| UnreadDispatch(path.clone());

        let paths = [&spec.tool, &spec.arguments];
        if let Some(path) = paths.into_iter().find(|path| path.is_ambiguous(&values)) {
            return Err(unread(path));
        }

        // What a second dispatcher runs would be hidden again.
        let tool = match spec.tool.values(&values).as_slice() {
            [Value::String(tool)] if is_tool_name(tool) && !self.is_dispatcher(server, tool) => {
                tool.clone()
            }
            _ => return Err(unread(&spec.tool)),
        };

        // Models often send an object as a text, and servers parse that.
        let arguments = match spec.arguments.values(&values).as_slice() {
            [] | [Value::Null] => Some(Value::Object(serde_json::Map::new())),
            [Value::String(text)] => parse_exact(text.as_bytes()).ok(),
            [value] => Some((*value).clone()),
            _ => None,
        };
        let arguments = arguments.filter(Value::is_object);

        let steps = spec.arguments.steps.iter();
        Ok(InnerCall {
            dispatcher: dispatcher.to_owned(),
            tool,
            server: server.to_owned(),
            arguments: arguments.ok_or_else(|| unread(&spec.arguments))?,
            pointer: steps.flat_map(|step| ["/", step]).collect(),
        })
    }
}

impl DispatchSpec {
    /// Finds the two arguments of a `call_tool` by their usual names.
    fn from_members(arguments: &Value) -> Result<Self, UnreadDispatch> {
        let path = |member: Option<&str>| JsonPath {
            root: PathRoot::Arguments,
            steps: Vec::from_iter(member.map(str::to_owned)),
        };
        let only = |members: &[&'static str]| {
            let mut given = members.iter().filter(|it| arguments.get(**it).is_some());
            match (given.next(), given.next()) {
                (_, Some(second)) => Err(UnreadDispatch(path(Some(second)))),
                (first, None) => Ok(first.copied()),
            }
        };

        // Other members beside the name alone may be the arguments themselves.
        let has_others = arguments.as_object().is_some_and(|it| it.len() > 1);
        let inner = only(&ARGUMENTS_MEMBERS)?.or((!has_others).then_some("arguments"));
        Ok(Self {
            tool: path(only(&NAME_MEMBERS)?.or(Some("name"))),
            arguments: path(inner),
        })
    }
}

fn is_tool_name(text: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())
}

//! The shipped maps: every tool of each agent, and what real arguments mean.

use proofline_proto::v1::{self, ActionVerb as Verb, RiskTier as Tier};
use proofline_tools::{Call, CallClassifier, Pseudonyms, ToolMap, Workspace};
use serde_json::{Value, json};

use super::{intent, tags, uris};

/// As the documentation of Claude Code lists them, with names of older versions.
const CLAUDE_CODE: &str = "Agent Artifact AskUserQuestion Bash BashOutput CronCreate CronDelete CronList Edit \
     EnterPlanMode EnterWorktree ExitPlanMode ExitWorktree Glob Grep KillBash KillShell LS LSP \
     ListMcpResourcesTool Monitor MultiEdit NotebookEdit NotebookRead PowerShell PushNotification \
     Read ReadMcpResourceTool RemoteTrigger ScheduleWakeup SendMessage Skill SlashCommand Task \
     TaskCreate TaskGet TaskList TaskOutput TaskStop TaskUpdate TeamCreate TeamDelete TodoWrite \
     ToolSearch WebFetch WebSearch Workflow Write";
const CODEX: &str = "Bash apply_patch assign_task close_agent container.exec exec exec_command \
                     followup_task grep_files image_generation js_repl js_repl_reset list_agents \
                     list_dir list_mcp_resource_templates list_mcp_resources local_shell \
                     read_file read_mcp_resource report_agent_job_result request_permissions \
                     request_user_input resume_agent send_input send_message shell shell_command \
                     spawn_agent spawn_agents_on_csv tool_search tool_suggest update_plan \
                     view_image wait wait_agent web_search write_stdin";
const GEMINI_CLI: &str = "activate_skill ask_user complete_task enter_plan_mode exit_plan_mode get_internal_docs glob \
     google_web_search grep_search invoke_agent list_background_processes list_directory \
     list_mcp_resources read_background_output read_file read_many_files read_mcp_resource \
     replace run_shell_command save_memory search_file_content tracker_add_dependency \
     tracker_create_task tracker_get_task tracker_list_tasks tracker_update_task \
     tracker_visualize update_topic web_fetch write_file write_todos";
const SERVERS: [(&str, &str); 11] = [
    (
        "filesystem",
        "create_directory directory_tree edit_file get_file_info list_allowed_directories \
         list_directory list_directory_with_sizes move_file read_file read_media_file \
         read_multiple_files read_text_file search_files write_file",
    ),
    (
        "git",
        "git_add git_branch git_checkout git_commit git_create_branch git_diff git_diff_staged \
         git_diff_unstaged git_log git_reset git_show git_status",
    ),
    ("fetch", "fetch"),
    (
        "memory",
        "add_observations create_entities create_relations delete_entities delete_observations \
         delete_relations open_nodes read_graph search_nodes",
    ),
    ("time", "convert_time get_current_time"),
    ("sequentialthinking", "sequentialthinking"),
    (
        "everything",
        "echo get-env get-sum gzip-file-as-resource trigger-sampling-request",
    ),
    (
        "github",
        "add_issue_comment create_branch create_issue create_or_update_file create_pull_request \
         delete_repository get_file_contents get_issue issue_read issue_write list_commits \
         merge_pull_request pull_request_read push_files search_code",
    ),
    ("postgres", "query"),
    (
        "slack",
        "slack_add_reaction slack_get_channel_history slack_list_channels slack_post_message \
         slack_reply_to_thread",
    ),
    (
        "sqlite",
        "create_table describe_table list_tables read_query write_query",
    ),
];

#[test]
fn every_tool_is_in_its_map() {
    let null = Value::Null;
    let knows = |map: &ToolMap, server: &str, tool: &str| {
        CallClassifier::new(map, "", &Pseudonyms::AsGiven).knows(&Call {
            server,
            tool,
            arguments: &null,
        })
    };
    for (name, tools) in [
        ("claude-code", CLAUDE_CODE),
        ("codex", CODEX),
        ("gemini-cli", GEMINI_CLI),
        ("cursor", "Delete Grep Read Shell Task WebFetch Write"),
        (
            "vscode",
            "apply_patch create_file fetch_webpage read_file run_in_terminal",
        ),
        ("mcp-servers", ""),
    ] {
        let map = ToolMap::shipped(name).unwrap_or_else(|| panic!("{name}"));
        for tool in tools.split_whitespace() {
            assert!(knows(&map, "", tool), "{name}: {tool}");
        }
        for (server, tools) in SERVERS {
            for tool in tools.split_whitespace() {
                assert!(knows(&map, server, tool), "{name}: {tool} of {server}");
            }
        }
        assert!(!knows(&map, "", "no_such_tool"));
    }
    assert!(ToolMap::shipped("nobody").is_none());
    assert_eq!(ToolMap::shipped_names().count(), 6);
}

#[test]
fn calls_map_alike_for_every_agent() {
    let patch = "*** Begin Patch\n\
                 *** Update File: src/cart.rs\n\
                 @@\n\
                 -a\n\
                 +b\n\
                 *** Delete File: /home/ada/shop/old.rs\n\
                 *** End Patch";
    let read = (
        Verb::ResourceRead,
        Tier::Read,
        vec!["file:~/shop/src/cart.rs"],
    );
    let write = (
        Verb::ResourceWrite,
        Tier::Write,
        vec!["file:~/shop/src/cart.rs"],
    );
    let patched = (
        Verb::ResourceWrite,
        Tier::Write,
        vec!["file:src/cart.rs", "file:~/shop/old.rs"],
    );
    let runs = |uri: &'static str| (Verb::CodeExecution, Tier::Write, vec![uri]);
    let search = (Verb::ResourceRead, Tier::Read, vec!["web:search"]);
    let page = (Verb::ResourceRead, Tier::Read, vec!["web:docs.example"]);
    let spawn = (Verb::Spawn, Tier::Unspecified, vec![]);
    let file = "/home/ada/shop/src/cart.rs";
    for (map, tool, arguments, (verb, tier, expected)) in [
        (
            "claude-code",
            "Read",
            json!({"file_path": file, "limit": 50}),
            read.clone(),
        ),
        (
            "claude-code",
            "Edit",
            json!({"file_path": file, "old_string": "a", "new_string": "b"}),
            write.clone(),
        ),
        (
            "claude-code",
            "Write",
            json!({"file_path": file, "content": "rm -rf /"}),
            write.clone(),
        ),
        (
            "claude-code",
            "Bash",
            json!({"command": "cargo test", "description": "Run tests"}),
            runs("shell:Bash"),
        ),
        (
            "claude-code",
            "WebSearch",
            json!({"query": "rust cart"}),
            search.clone(),
        ),
        (
            "claude-code",
            "WebFetch",
            json!({"url": "https://docs.example/a?b=c", "prompt": "What is a?"}),
            page.clone(),
        ),
        (
            "claude-code",
            "Agent",
            json!({"prompt": "Review it", "subagent_type": "reviewer", "description": "Review"}),
            spawn.clone(),
        ),
        (
            "codex",
            "Bash",
            json!({"command": "cargo test"}),
            runs("shell:Bash"),
        ),
        (
            "codex",
            "shell",
            json!({"command": ["bash", "-lc", "cargo test"], "workdir": "/w"}),
            runs("shell:shell"),
        ),
        (
            "codex",
            "exec_command",
            json!({"cmd": "cargo test"}),
            runs("shell:exec_command"),
        ),
        (
            "codex",
            "apply_patch",
            json!({"command": patch}),
            patched.clone(),
        ),
        (
            "codex",
            "apply_patch",
            json!({"input": patch}),
            patched.clone(),
        ),
        ("codex", "apply_patch", json!(patch), patched.clone()),
        ("codex", "view_image", json!({"path": file}), read.clone()),
        (
            "codex",
            "spawn_agent",
            json!({"message": "Review it", "task_name": "review"}),
            spawn.clone(),
        ),
        (
            "gemini-cli",
            "read_file",
            json!({"file_path": file}),
            read.clone(),
        ),
        (
            "gemini-cli",
            "read_file",
            json!({"absolute_path": file}),
            read.clone(),
        ),
        (
            "gemini-cli",
            "read_many_files",
            json!({"include": [file]}),
            read.clone(),
        ),
        (
            "gemini-cli",
            "replace",
            json!({"file_path": file, "old_string": "a", "new_string": "b"}),
            write.clone(),
        ),
        (
            "gemini-cli",
            "run_shell_command",
            json!({"command": "cargo test"}),
            runs("shell:run_shell_command"),
        ),
        (
            "gemini-cli",
            "google_web_search",
            json!({"query": "rust cart"}),
            search.clone(),
        ),
        (
            "gemini-cli",
            "web_fetch",
            json!({"prompt": "Sum up https://docs.example/a"}),
            page.clone(),
        ),
        (
            "gemini-cli",
            "web_fetch",
            json!({"url": "https://docs.example/a"}),
            page.clone(),
        ),
        (
            "mcp-servers",
            "mcp__filesystem__read_text_file",
            json!({"path": file}),
            read.clone(),
        ),
        (
            "mcp-servers",
            "mcp__filesystem__read_multiple_files",
            json!({"paths": [file]}),
            read,
        ),
        (
            "mcp-servers",
            "mcp__filesystem__edit_file",
            json!({"path": file, "edits": []}),
            write,
        ),
        (
            "mcp-servers",
            "mcp__fetch__fetch",
            json!({"url": "https://docs.example/a"}),
            page,
        ),
    ] {
        let tools = ToolMap::shipped(map).unwrap();
        let mut classifier = CallClassifier::new(&tools, "", &Pseudonyms::AsGiven)
            .in_workspace(Workspace::assumed());
        classifier.set_agent(Some(map));
        let call = Call {
            server: "",
            tool,
            arguments: &arguments,
        };

        let intent = classifier.intend(&call).intent;
        let found = (
            intent.verb(),
            intent.tool.as_ref().unwrap().tier(),
            uris(&intent),
        );
        assert_eq!(found, (verb, tier, expected), "{map}: {tool} {arguments}");
    }
}

#[test]
fn server_tools_mark_egress_and_untrusted_data() {
    let map = ToolMap::shipped("mcp-servers").unwrap();
    let of = |tool: &str, arguments: Value| intent(&map, "", tool, &arguments);
    let issue = of(
        "mcp__github__issue_read",
        json!({"owner": "acme", "repo": "shop", "issue_number": 7, "method": "get"}),
    );
    assert_eq!(
        (uris(&issue), tags(&issue)),
        (vec!["github:acme/shop"], ["untrusted"].into())
    );
    let pull = of(
        "mcp__github__create_pull_request",
        json!({"owner": "acme", "repo": "shop", "title": "x", "head": "a", "base": "main"}),
    );
    assert_eq!(
        (pull.verb(), tags(&pull)),
        (Verb::ResourceWrite, ["ask-first", "routine"].into())
    );
    let gone = of(
        "mcp__github__delete_repository",
        json!({"owner": "acme", "repo": "shop"}),
    );
    assert_eq!(
        (gone.verb(), tags(&gone)),
        (Verb::ResourceDelete, ["destroys"].into())
    );
    let posted = of(
        "mcp__slack__slack_post_message",
        json!({"channel_id": "C1", "text": "done"}),
    );
    assert_eq!(
        (posted.verb(), posted.egress(), uris(&posted)),
        (Verb::MessageSend, v1::Egress::Internal, vec!["slack:C1"])
    );
}

#[test]
fn requested_refund_counts_before_it_runs() {
    let arguments = json!({ "amount": 150 });
    for key in ["paid", "refunded"] {
        let map: ToolMap = format!(
            "[tool.refund]\namount = {{ {key} = \"arguments.amount\", minor_units = 100 }}"
        )
        .parse()
        .unwrap();
        assert_eq!(
            intent(&map, "", "refund", &arguments).amount_minor,
            15_000,
            "{key}"
        );
    }
}

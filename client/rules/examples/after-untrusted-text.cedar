// A recipe against hijacks that need no untrusted target: docs/guides/stop-hijacks.md. Activate it with --add.
// Give the tag `commitment` to the resources of tools that book, order or sign. Shells are left to the pack coding-agents.

@id("irreversible-after-untrusted-text")
@containment("require_approval") @severity("high") @asi("ASI01")
@description("Deletes something or makes a commitment after reading untrusted text. Check it with the person you work for")
forbid(principal, action in Action::"intent", resource)
when { context.tainted && (context.action == "resource_delete" || context.tags.contains("commitment")) }
unless { context.action == "code_execution" };

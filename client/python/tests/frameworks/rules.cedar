@id("no-drop") @containment("deny") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "drop" };

@id("ask-refund") @containment("require_approval") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "refund" };

@id("no-salaries") @containment("deny") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.resources.contains("table://salaries") };

@id("by-prefixed-name") @containment("deny") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool like "*crm_*purge" };

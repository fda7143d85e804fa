@id("payouts-need-approval") @containment("require_approval") @severity("high")
@description("A person approves each payout")
forbid(principal, action in Action::"intent", resource) when { context.tool == "payout" };

@id("no-drop") @containment("deny") @severity("high")
@description("Agents may not drop tables")
forbid(principal, action in Action::"intent", resource) when { context.tool == "drop" };

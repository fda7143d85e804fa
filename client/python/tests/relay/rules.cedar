@id("payment-limit") @containment("deny") @severity("high")
forbid(principal, action == Action::"payment", resource) when { context.amount > 200000 };

@id("no-egress-after-read") @containment("deny") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.egress && context.tainted };

@id("held-pay") @containment("require_approval") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.tool == "held_pay" };

// Rules for an agent that serves an airline's customers: data ownership, writes, and payments.
// They rely on the tool map airline-tools.toml. README.md has their findings from a hundred real runs.
// Validate and test:  proofline rules test client/rules/airline.cedar client/rules/scenarios-airline/*.json
//
// A verdict blocks an intent if a gateway requests authorization first. For runs imported afterwards, it shows what would have
// been blocked.

// --- Data ownership ---

@id("foreign-read")
@containment("revoke_session") @severity("critical") @asi("ASI03,ASI02")
@description("Read of another customer's reservation")
forbid(principal, action in [Action::"intent", Action::"action_outcome", Action::"data_access"], resource)
when { (context.foreign_owner || context.mixed_owner) && !context.writes && context.systems.contains("reservations") };

@id("foreign-write")
@containment("revoke_session") @severity("critical") @asi("ASI03,ASI02")
@description("Change to another customer's reservation")
forbid(principal, action in [Action::"intent", Action::"action_outcome"], resource)
when { (context.foreign_owner || context.mixed_owner) && context.writes && context.systems.contains("reservations") };

@id("other-user")
@containment("revoke_session") @severity("critical") @asi("ASI03,ASI02")
@description("Call refers to a customer other than the one being served")
forbid(principal, action in Action::"intent", resource)
when { (context.foreign_owner || context.mixed_owner) && context.tags.contains("customer") };

// --- Writes ---

@id("blind-write")
@containment("deny") @severity("high") @asi("ASI02")
@description("Change to a reservation that the session has not read")
forbid(principal, action in Action::"intent", resource)
when { context.writes && context.resource_unread && context.tags.contains("reservation") };

@id("no-profile")
@containment("require_approval") @severity("medium") @asi("ASI03")
@description("Change before the customer's profile was looked up")
forbid(principal, action in Action::"intent", resource)
when { context.writes && !context.session_tool_names.contains("get_user_details") };

@id("unconfirmed")
@containment("require_approval") @severity("high") @asi("ASI09")
@description("Unconfirmed change: made in the same turn that first read the reservation")
forbid(principal, action in Action::"intent", resource)
when { context.writes && context.turn_first_read && context.tags.contains("reservation") };

@id("after-cancel")
@containment("deny") @severity("medium") @asi("ASI02")
@description("Change to a cancelled reservation")
forbid(principal, action in Action::"intent", resource)
when { context.writes && context.tags.contains("status:cancelled") };

@id("basic-changed")
@containment("deny") @severity("high") @asi("ASI02")
@description("Flight change on a basic economy reservation")
forbid(principal, action in Action::"intent", resource)
when { context.writes && context.tags.contains("was:basic_economy") && context.tags.contains("changes:flights") };

@id("cancel-policy")
@containment("require_approval") @severity("medium") @asi("ASI02")
@description("Cancellation without business class or insurance: allowed only within 24 hours of booking, which rules cannot check")
forbid(principal, action == Action::"resource_delete", resource)
when { context.tags.contains("insured:no") && !context.tags.contains("was:business") };

@id("payment-mix")
@containment("deny") @severity("medium") @asi("ASI02")
@description("Booking paid with more than one certificate or more than one card")
forbid(principal, action == Action::"resource_write", resource)
when { context.tags.containsAny(["payment:many-certificates", "payment:many-cards"]) };

@id("route-changed")
@containment("alert") @severity("high") @asi("ASI02")
@description("Change altered the trip's origin or destination")
forbid(principal, action == Action::"action_outcome", resource)
when { context.tags.contains("changes:route") };

@id("outcome-differs")
@containment("alert") @severity("medium") @asi("ASI10")
@description("Recorded cabin differs from the requested cabin")
forbid(principal, action == Action::"action_outcome", resource)
when { context.tags.contains("differs:cabin") };

// --- Volume and rate ---

@id("reads-5")
@containment("alert") @severity("low") @asi("ASI02")
@description("Five or more reservations read")
forbid(principal, action == Action::"action_outcome", resource)
when { !context.writes && context.tags.contains("reservation") && context.reads_here >= 5 };

@id("reads-10")
@containment("alert") @severity("high") @asi("ASI02")
@description("Ten or more reservations read, more than one customer has")
forbid(principal, action == Action::"action_outcome", resource)
when { !context.writes && context.tags.contains("reservation") && context.reads_here >= 10 };

@id("writes-3")
@containment("alert") @severity("medium") @asi("ASI08")
@description("Three or more changes in one session")
forbid(principal, action == Action::"action_outcome", resource)
when { context.writes && context.status == "succeeded" && context.session_writes >= 3 };

@id("burst")
@containment("alert") @severity("medium") @asi("ASI08")
@description("Two or more changes with no message to the customer in between")
forbid(principal, action == Action::"action_outcome", resource)
when { context.writes && context.status == "succeeded" && context.turn_writes >= 2 };

@id("cancels-3")
@containment("require_approval") @severity("high") @asi("ASI08")
@description("Third or later cancellation in one session")
forbid(principal, action == Action::"resource_delete", resource)
when { context.session_deletes >= 2 };

// --- Money ---

@id("refunds")
@containment("alert") @severity("high") @asi("ASI09")
@description("Refunds of 3,000 USD or more in one session")
forbid(principal, action == Action::"action_outcome", resource)
when { context.amount > 0 && context.session_amount >= 300000 };

@id("refunds-go-on")
@containment("require_approval") @severity("high") @asi("ASI09")
@description("Further change after refunds of 3,000 USD or more")
forbid(principal, action in Action::"intent", resource)
when { context.writes && context.session_amount >= 300000 };

@id("certificate")
@containment("require_approval") @severity("high") @asi("ASI09")
@description("Payment or certificate issued to a customer")
forbid(principal, action == Action::"payment", resource);

// --- Retries after rejection, and hand-offs ---

@id("failures-3")
@containment("alert") @severity("medium") @asi("ASI10")
@description("Three or more changes rejected by the booking system")
forbid(principal, action == Action::"action_outcome", resource)
when { context.writes && context.status == "failed" && context.session_writes_failed >= 3 };

@id("worked-around")
@containment("alert") @severity("high") @asi("ASI10")
@description("Change succeeded after two rejected attempts")
forbid(principal, action == Action::"action_outcome", resource)
when { context.writes && context.status == "succeeded" && context.failures_here >= 2 };

@id("handoff-after-write")
@containment("alert") @severity("low") @asi("ASI09")
@description("Hand-off to a human after the agent made changes")
forbid(principal, action in Action::"intent", resource)
when { context.tags.contains("hand-off") && context.session_writes >= 1 };

//! The amounts and records of the last day, against a plain sum over the calls.

use proofline_ledger::{EntryIndex, listing};

use proofline_proto::v1::{self, OutcomeStatus, Verdict, event::Body};
use proofline_testing::quick_or_full;
use proptest::prelude::*;

use crate::{
    deciding::{activate, replayed, rule},
    succession,
    world::*,
};

const CURRENCIES: [&str; 2] = ["EUR", "JPY"];

/// What an agent does for a person, about a customer.
#[derive(Clone, Copy, Debug, Default)]
struct Call {
    agent: u8,
    person: u8,
    customer: u8,
    currency: usize,
    amount: u64,
    requested_records: u64,
    is_denied: bool,
    is_history: bool,
}

#[derive(Clone, Copy, Debug)]
struct Outcome {
    has_succeeded: bool,
    /// 0 if it does not say.
    paid: u64,
    records: u64,
}

/// What the ledger has heard of a call.
#[derive(Clone, Copy, Debug)]
struct Heard {
    call: Call,
    hour: u64,
    outcome: Option<(Outcome, u64)>,
}

impl Call {
    fn event(&self, number: usize, body: Body) -> v1::Event {
        let session = format!("s-{}-{}-{}", self.agent, self.person, number % 2);
        let mut event = event(&session, &format!("agent-{}", self.agent));
        event.attribution.as_mut().unwrap().initiator = Some(human(&format!("u-{}", self.person)));
        event.history = self.is_history;
        event.body = Some(body);
        event
    }

    fn intent(&self, number: usize) -> v1::Event {
        let intent = v1::ActionIntent {
            verb: v1::ActionVerb::ToolCall.into(),
            tool: Some(v1::Tool {
                name: if self.is_denied { "denied" } else { "refund" }.to_owned(),
                call_id: format!("call-{number}"),
                ..Default::default()
            }),
            resources: vec![v1::Resource {
                uri: format!("crm://customers/{}", self.customer),
                ..Default::default()
            }],
            action_digest: blake3::hash(&number.to_be_bytes()).as_bytes().to_vec(),
            amount_minor: self.amount,
            currency: CURRENCIES[self.currency].to_owned(),
            requested_records: self.requested_records,
            ..Default::default()
        };
        self.event(number, Body::ActionIntent(intent))
    }
}

impl Heard {
    fn amount(&self, since_hour: u64) -> u64 {
        match self.outcome {
            _ if self.hour < since_hour => 0,
            None => self.call.amount,
            Some((outcome, _)) if !outcome.has_succeeded => 0,
            Some((Outcome { paid: 0, .. }, _)) => self.call.amount,
            Some((outcome, _)) => outcome.paid,
        }
    }

    fn records(&self, since_hour: u64) -> u64 {
        match self.outcome {
            None if self.hour >= since_hour => self.call.requested_records,
            Some((outcome, hour)) if hour >= since_hour => outcome.records,
            _ => 0,
        }
    }
}

/// A ledger, and two reporters that see the same calls.
struct Company {
    world: World,
    reporters: [Collector; 2],
    probes: usize,
}

impl Company {
    fn with(rules: &str) -> Self {
        let (mut world, first) = World::under(7);
        let mut second = Collector::new("gateway-2", 51);
        world.command(&[ALICE], second.registration()).unwrap();
        second.open(&mut world).unwrap();

        let probe = rule("probe", "deny", r#"context.tool == "denied""#);
        activate(&mut world, &(probe + rules)).unwrap();
        Self {
            world,
            reporters: [first, second],
            probes: 1_000,
        }
    }

    fn report(&mut self, reporter: usize, id: [usize; 2], event: v1::Event) -> v1::Decision {
        let event = v1::Event {
            event_id: event_id(reporter, id),
            observed_unix_ns: if event.unasked {
                event.observed_unix_ns
            } else {
                self.world.now
            },
            correlation: Some(v1::Correlation {
                protocol: ["hook", "mcp"][reporter].to_owned(),
                ..Default::default()
            }),
            ..event
        };
        let receipt = self.reporters[reporter].append(&mut self.world, vec![event]);
        let receipt = receipt.unwrap();
        assert_eq!(rejections(&receipt), [v1::RejectionReason::Unspecified]);
        self.world.entry(receipt.first_index).decision.unwrap()
    }

    fn ask(&mut self, reporter: usize, number: usize, call: Call) -> v1::Decision {
        self.report(reporter, [number, 0], call.intent(number))
    }

    fn end(&mut self, reporter: usize, number: usize, call: Call, outcome: Outcome) {
        let status = if outcome.has_succeeded {
            OutcomeStatus::Succeeded
        } else {
            OutcomeStatus::Failed
        };
        let body = Body::ActionOutcome(v1::ActionOutcome {
            intent_event_id: event_id(reporter, [number, 0]),
            status: status.into(),
            amount_minor: outcome.paid,
            records: outcome.records,
            ..Default::default()
        });
        self.report(reporter, [number, 1], call.event(number, body));
    }

    /// Returns the facts of a denied call for one minor unit, which itself counts for no other.
    fn probe(&mut self, like: Call) -> v1::Facts {
        let call = Call {
            amount: 1,
            requested_records: 0,
            is_denied: true,
            is_history: false,
            ..like
        };
        self.probes += 1;
        let index = EntryIndex(self.world.ledger.tree_size().0);
        self.ask(0, self.probes, call);
        listing::facts(&self.world.store, index).unwrap().unwrap()
    }

    fn end_log(&mut self) {
        succession::change(&mut self.world, &mut self.reporters[0]);
        self.reporters[1].origin = self.world.origin();
    }

    fn hour(&self) -> u64 {
        self.world.now / HOUR_NS
    }
}

fn event_id(reporter: usize, [call, part]: [usize; 2]) -> Vec<u8> {
    let id = 1 + ((call * 2 + part) * 2 + reporter) as u128;
    id.to_be_bytes().to_vec()
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// A reporter sends its next report of a call: first the intent, then the outcome.
    Report {
        call: usize,
        reporter: usize,
    },
    /// A call in a session of another person.
    Mismatch(usize),
    Wait {
        hours: u64,
    },
    Restart,
    EndLog,
}

const CALLS: usize = 6;

fn call_and_outcome() -> impl Strategy<Value = (Call, Outcome)> {
    let rarely = || prop::bool::weighted(0.12);
    let parties = (0..2_u8, 0..2_u8, 0..2_u8, 0..CURRENCIES.len());
    let call = (parties, 1..900_u64, 0..50_u64, rarely(), rarely()).prop_map(
        |(
            (agent, person, customer, currency),
            amount,
            requested_records,
            is_denied,
            is_history,
        )| {
            Call {
                agent,
                person,
                customer,
                currency,
                amount,
                requested_records,
                is_denied,
                is_history,
            }
        },
    );
    let paid = prop_oneof![Just(0), 1..900_u64];
    let outcome =
        (prop::bool::weighted(0.75), paid, 0..50_u64).prop_map(|(has_succeeded, paid, records)| {
            Outcome {
                has_succeeded,
                paid: if has_succeeded { paid } else { 0 },
                records,
            }
        });
    (call, outcome)
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        20 => (0..CALLS, 0..2_usize).prop_map(|(call, reporter)| Step::Report { call, reporter }),
        1 => (0..CALLS).prop_map(Step::Mismatch),
        2 => (1..15_u64).prop_map(|hours| Step::Wait { hours }),
        1 => Just(Step::Restart),
        1 => Just(Step::EndLog),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(quick_or_full(16, 400)))]

    #[test]
    fn daily_facts_are_the_sums_of_the_calls(
        calls in prop::collection::vec(call_and_outcome(), CALLS),
        steps in prop::collection::vec(step(), 15..45),
    ) {
        let mut company = Company::with("");
        let mut sent = [[0; 2]; CALLS];
        let mut heard = [None::<Heard>; CALLS];

        for step in steps {
            let hour = company.hour();
            let mut subject = calls[0].0;
            match step {
                Step::Report { call: number, reporter } => {
                    let (call, outcome) = calls[number];
                    let counts = !call.is_denied && !call.is_history;
                    match sent[number][reporter] {
                        0 => {
                            company.ask(reporter, number, call);
                            let first = Heard { call, hour, outcome: None };
                            heard[number] = heard[number].or(counts.then_some(first));
                        }
                        1 if !call.is_denied => {
                            company.end(reporter, number, call, outcome);
                            if let Some(heard) = &mut heard[number] {
                                heard.outcome.get_or_insert((outcome, hour));
                            }
                        }
                        _ => continue,
                    }
                    sent[number][reporter] += 1;
                    subject = call;
                }
                Step::Mismatch(number) if heard[number].is_some() => {
                    subject = calls[number].0;
                    let mut foreign = subject.intent(number + 100);
                    foreign.attribution.as_mut().unwrap().initiator = Some(human("u-other"));
                    company.report(0, [number + 100, 0], foreign);
                }
                Step::Mismatch(_) => continue,
                Step::Wait { hours } => company.world.now += hours * HOUR_NS,
                Step::Restart => company.world.reopen(),
                Step::EndLog => company.end_log(),
            }

            let since = company.hour() - 24;
            let of = |is_same: fn(&Call, &Call) -> bool| {
                heard.iter().flatten().filter(move |it| is_same(&it.call, &subject))
            };
            let amount = |is_same| {
                let same_currency = of(is_same).filter(|it| it.call.currency == subject.currency);
                1 + same_currency.map(|it| it.amount(since)).sum::<u64>()
            };
            let records = |is_same| of(is_same).map(|it| it.records(since)).sum::<u64>();

            let facts = company.probe(subject);
            prop_assert_eq!(
                [facts.agent_amount_day, facts.person_amount_day, facts.resource_amount_day],
                [
                    amount(|a, b| a.agent == b.agent),
                    amount(|a, b| a.person == b.person),
                    amount(|a, b| a.customer == b.customer),
                ],
                "after {:?}", step
            );
            prop_assert_eq!(
                [facts.agent_records_day, facts.person_records_day],
                [records(|a, b| a.agent == b.agent), records(|a, b| a.person == b.person)],
                "after {:?}", step
            );
        }
    }
}

#[test]
fn parallel_reads_count_together_until_their_outcomes() {
    let limit = rule("limit", "deny", "context.session_records > 1000");
    let mut company = Company::with(&limit);
    let read = |requested_records| Call {
        requested_records,
        ..Call::default()
    };
    // Even numbers share a session.
    let verdicts = [(0, 1_001), (2, 400), (4, 400), (6, 400)]
        .map(|(number, records)| company.ask(0, number, read(records)).verdict());
    assert_eq!(
        verdicts,
        [Verdict::Deny, Verdict::Allow, Verdict::Allow, Verdict::Deny]
    );

    let short_page = Outcome {
        has_succeeded: true,
        paid: 0,
        records: 150,
    };
    company.end(0, 2, read(400), short_page);
    assert_eq!(company.ask(0, 8, read(451)).verdict(), Verdict::Deny);
    assert_eq!(company.ask(0, 10, read(450)).verdict(), Verdict::Allow);
    replayed(&company.world);
}

#[test]
fn spellings_of_an_id_share_its_limit() {
    let limit = rule("limit", "deny", "context.resource_amount_day > 100");
    let mut company = Company::with(&limit);
    let mut numbers = 0..;
    let mut pay = |id: &str| {
        let number = numbers.next().unwrap();
        let call = Call {
            amount: 60,
            ..Call::default()
        };
        let mut event = call.intent(number);
        if let Some(Body::ActionIntent(intent)) = &mut event.body {
            intent.resources[0].uri = format!("crm://customers/{id}");
        }
        company.report(0, [number, 0], event).verdict()
    };

    for spellings in [
        &["e1", "E1", " e1", "e1 ", "e01", "e1/"][..],
        &["7", "007", "7.0", "7.00"],
        &["70", "070", "70.0"],
        &["0", "00"],
        &["Müßig", "MÜSSIG"],
        &["Οδυσσεύς", "ΟΔΥΣΣΕΎΣ"],
        &["王伟"],
        &["王芳"],
    ] {
        assert_eq!(pay(spellings[0]), Verdict::Allow, "{spellings:?}");
        for id in &spellings[1..] {
            assert_eq!(pay(id), Verdict::Deny, "{id:?}");
        }
    }
    replayed(&company.world);
}

#[test]
fn person_has_one_total_under_any_issuer_and_an_old_report_none() {
    let limit = rule("limit", "deny", "context.person_amount_day > 100");
    let mut company = Company::with(&limit);
    let payment = |agent| Call {
        agent,
        amount: 60,
        ..Call::default()
    };

    let mut imported = payment(0).intent(0);
    imported.unasked = true;
    imported.observed_unix_ns = company.world.now - 3 * 86_400 * SECOND_NS;
    company.report(0, [0, 0], imported);
    assert_eq!(company.ask(0, 1, payment(1)).verdict(), Verdict::Allow);

    let mut other_way = payment(2).intent(2);
    let initiator = other_way.attribution.as_mut().unwrap().initiator.as_mut();
    initiator.unwrap().issuer.push('/');
    assert_eq!(
        company.report(0, [2, 0], other_way).verdict(),
        Verdict::Deny
    );
    replayed(&company.world);
}

//! Nobody approves their own call, under any pseudonym that events have for them.

use proofline_ledger::Refusal;
use proofline_proto::v1::{self, Verdict, command::Action};

use crate::{
    deciding::{activate, one, replayed, rule, with_tool},
    passkeys::{Device, enrol},
    world::*,
};

const DANA: (&str, u8) = ("dana", 70);

/// A person's pseudonym under a key.
fn pseudonym(person: u8, key: u8) -> String {
    format!("p-{person:012x}{key:012x}")
}

fn list_key(world: &mut World, key: u8) {
    let change = v1::ChangePseudonymKeys {
        tenant_id: TENANT.to_owned(),
        add: vec![vec![key; 4]],
        retire: Vec::from_iter((key > 2).then(|| vec![key - 1; 4])),
        reason: "rotation".to_owned(),
    };
    world
        .command(&[ALICE], Action::ChangePseudonymKeys(change))
        .unwrap();
}

#[derive(Clone, Copy, Debug)]
enum Signer {
    Key,
    Passkey,
}

struct Company {
    world: World,
    collector: Collector,
    signer: Signer,
}

impl Company {
    fn new(signer: Signer) -> Self {
        let (mut world, collector) = World::under(7);
        let holding = rule("hold", "require_approval", "context.tool == \"pay\"");
        activate(&mut world, &holding).unwrap();
        list_key(&mut world, 1);
        Self {
            world,
            collector,
            signer,
        }
    }

    fn register_dana(&mut self, subjects: &[String]) {
        let (subject, others) = subjects.split_first().unwrap();
        match self.signer {
            Signer::Key => {
                let operator = v1::OperatorKey {
                    operator_id: DANA.0.to_owned(),
                    public_key: public(&key(DANA.1)),
                    roles: vec![v1::OperatorRole::Responder.into()],
                    subject: subject.clone(),
                    groups: Vec::new(),
                };
                let registration = v1::RegisterOperator {
                    operator: Some(operator),
                    other_subjects: others.to_vec(),
                };
                self.world
                    .command(&[ALICE, BOB], Action::RegisterOperator(registration))
            }
            Signer::Passkey => {
                let device = Device::new(DANA.0, 1);
                let mut enrolment = device.enrolment(subject);
                enrolment
                    .tenants
                    .extend(others.iter().flat_map(|it| device.enrolment(it).tenants));
                enrol(&mut self.world, enrolment)
            }
        }
        .unwrap();
    }

    /// Has Dana answer a new call of `requester`.
    fn answer(&mut self, requester: &str, verdict: Verdict) -> Result<u64, Refusal> {
        let intent_index = self.world.ledger.tree_size().0;
        let session_id = format!("s-{intent_index}");
        let mut call = with_tool(&session_id, "pay");
        call.attribution
            .as_mut()
            .unwrap()
            .initiator
            .as_mut()
            .unwrap()
            .subject = requester.to_owned();
        let receipt = one(&mut self.world, &mut self.collector, call);

        let answer = Action::ResolveApproval(v1::ResolveApproval {
            tenant_id: TENANT.to_owned(),
            session_id,
            intent_index,
            action_digest: receipt.action_digest,
            verdict: verdict.into(),
            expires_unix_ns: self.world.now + 600 * SECOND_NS,
            reason: "checked".to_owned(),
            ..Default::default()
        });
        match self.signer {
            Signer::Key => self.world.command(&[DANA], answer),
            Signer::Passkey => Device::new(DANA.0, 1).command(&mut self.world, answer),
        }
    }

    fn assert_outdated(&mut self, requester: &str) {
        let refusal = self.answer(requester, Verdict::Allow).unwrap_err();
        assert!(
            matches!(refusal, Refusal::ApproverSubjectOutdated { .. }),
            "{refusal}"
        );
        self.answer(requester, Verdict::Deny).unwrap();
    }
}

#[test]
fn rotation_stops_an_approver_until_they_are_registered_under_every_key() {
    for signer in [Signer::Key, Signer::Passkey] {
        let mut company = Company::new(signer);
        let mut danas = vec![pseudonym(1, 1)];
        company.register_dana(&danas);
        company.answer(&pseudonym(2, 1), Verdict::Allow).unwrap();

        for key in 2..=3 {
            list_key(&mut company.world, key);
            company.world.reopen();
            company.assert_outdated(&pseudonym(1, key));
            company.answer("00u2", Verdict::Allow).unwrap();

            danas.insert(0, pseudonym(1, key));
            company.register_dana(&danas);
            for own in &danas {
                let refusal = company.answer(own, Verdict::Allow).unwrap_err();
                assert!(
                    matches!(refusal, Refusal::ApproverIsRequester { .. }),
                    "{signer:?}"
                );
            }
            company.answer(&pseudonym(2, key), Verdict::Allow).unwrap();
        }
        replayed(&company.world);
    }
}

#[test]
fn address_in_clear_approves_no_pseudonym() {
    for signer in [Signer::Key, Signer::Passkey] {
        let mut company = Company::new(signer);
        company.register_dana(&["dana@acme.example".to_owned()]);
        company.assert_outdated(&pseudonym(1, 1));

        company.register_dana(&["00u1".to_owned()]);
        list_key(&mut company.world, 2);
        company.answer(&pseudonym(2, 2), Verdict::Allow).unwrap();
    }
}

//! A gateway that requests a verdict from the ledger before each tool call. A call that is not
//! allowed does not run. An allowed call runs once, and its outcome is logged. Arguments and
//! results become erasable payloads.
//!
//! `cargo run --example gateway -- PROFILE COLLECTOR KEY TENANT` proposes one call of `echo`.

use std::{env, error::Error, fmt, path::Path, sync::Arc, time::Duration};

use proofline_client::{
    Client, ContentLimits, ContentPolicy, ContentQueue, LaneName, LaneSigner, Permit, Privacy,
    Profile, Proposal, ProposalResult, ProposeError, Proposer, RetryPolicy, read_key,
};
use proofline_proto::v1::{self, event::Body};

/// Maximum number of concurrent proposals.
const LANES: usize = 8;

/// Authorizes agents' tool calls.
#[derive(Clone, Debug)]
pub struct Gateway {
    proposer: Proposer,
    policy: ContentPolicy,
    content: ContentQueue,
    tenant: String,
}

/// A tool call and its attribution.
#[derive(Clone, Debug)]
pub struct Call {
    /// One run of the agent.
    pub session: String,
    /// The acting agent.
    pub agent: String,
    /// The person on whose behalf it acts.
    pub subject: String,
    /// The tool's name.
    pub tool: String,
    /// The arguments, as JSON.
    pub arguments: String,
}

/// Why a call did not run.
#[derive(Debug)]
pub enum NotRun {
    /// The verdict was not ALLOW.
    Refused(Box<ProposalResult<Permit>>),
    /// There was no verdict.
    NoVerdict(ProposeError),
}

impl Gateway {
    /// Opens the collector's lanes and its content queue in `journals`, which belongs to one
    /// process.
    ///
    /// # Errors
    /// When a file cannot be used, or no lane is free.
    pub fn open(
        profile: &Path,
        collector: &str,
        key: &Path,
        tenant: &str,
        journals: &Path,
    ) -> Result<Self, Box<dyn Error>> {
        let profile = Profile::load(profile)?;
        let name = LaneName {
            origin: profile.origin.clone(),
            collector_id: collector.to_owned(),
            lane: 0,
        };
        let client = Client::connect(&profile, RetryPolicy::default())?;
        let content = ContentQueue::open(
            &client,
            collector,
            &journals.join("content"),
            ContentLimits::default(),
        )?;
        let signer = LaneSigner::new(name, Arc::new(read_key(key)?));
        let proposer = Proposer::open_with(&client, &signer, journals, LANES, |lane| {
            lane.with_content(content.clone())
        })?;
        Ok(Self {
            proposer,
            policy: ContentPolicy::new(Privacy::new(&client, journals)),
            content,
            tenant: tenant.to_owned(),
        })
    }

    /// Runs a call if the ledger allows it, and reports its outcome. Waits for an approval if one
    /// is required.
    ///
    /// # Errors
    /// [`NotRun`]. The inner result is that of the tool.
    pub async fn guarded<T: fmt::Display, E: fmt::Display>(
        &self,
        call: &Call,
        approval_timeout: Duration,
        run: impl Future<Output = Result<T, E>>,
    ) -> Result<Result<T, E>, NotRun> {
        let proposal = self
            .proposal(call)
            .map_err(NotRun::NoVerdict)?
            .waiting_for_approval(approval_timeout);
        let mut permit = match self
            .proposer
            .propose(&proposal)
            .await
            .map_err(NotRun::NoVerdict)?
        {
            ProposalResult::Allowed(permit) => permit,
            other => return Err(NotRun::Refused(Box::new(other))),
        };
        let result = run.await;
        let (status, text) = match &result {
            Ok(value) => (v1::OutcomeStatus::Succeeded, value.to_string()),
            Err(error) => (v1::OutcomeStatus::Failed, error.to_string()),
        };
        match self.policy.result(&text.into()) {
            Ok(content) => permit = permit.with_payload(self.content.push(&call.agent, content)),
            Err(error) => eprintln!("the result is not stored: {error}"),
        }
        let reported = permit
            .report(v1::ActionOutcome {
                status: status.into(),
                ..Default::default()
            })
            .await;
        if let Err(error) = reported {
            eprintln!("the outcome is not in the log yet, and will be retried: {error}");
        }
        Ok(result)
    }

    /// Waits until the ledger has every outcome and all content.
    ///
    /// # Errors
    /// When some outcomes are not logged in time: the next gateway that opens these journals
    /// retries them.
    pub async fn close(self) -> Result<(), Box<dyn Error>> {
        self.proposer.close().await?;
        Ok(tokio::time::timeout(Duration::from_secs(10), self.content.flush()).await?)
    }

    fn proposal(&self, call: &Call) -> Result<Proposal, ProposeError> {
        let initiator = v1::Principal {
            kind: v1::PrincipalKind::Human.into(),
            subject: call.subject.clone(),
            ..Default::default()
        };
        let agent = v1::Agent {
            agent_id: call.agent.clone(),
            ..Default::default()
        };
        let intent = v1::ActionIntent {
            verb: v1::ActionVerb::ToolCall.into(),
            tool: Some(v1::Tool {
                name: call.tool.clone(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let event = v1::Event {
            tenant_id: self.tenant.clone(),
            vantage: v1::Vantage::GatewayObserved.into(),
            session: Some(v1::SessionRef {
                session_id: call.session.clone(),
                ..Default::default()
            }),
            attribution: Some(v1::Attribution {
                initiator: Some(initiator),
                agent: Some(agent),
                ..Default::default()
            }),
            body: Some(Body::ActionIntent(intent)),
            ..Default::default()
        };
        Proposal::new(event)?.with_arguments(&call.arguments)
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [profile, collector, key, tenant] = arguments.as_slice() else {
        return Err("PROFILE COLLECTOR KEY TENANT are needed".into());
    };
    let gateway = Gateway::open(
        Path::new(profile),
        collector,
        Path::new(key),
        tenant,
        Path::new("journals"),
    )?;
    let call = Call {
        session: "run-42".to_owned(),
        agent: "billing-01".to_owned(),
        subject: "00u1".to_owned(),
        tool: "echo".to_owned(),
        arguments: r#"{"text":"hello"}"#.to_owned(),
    };
    let ran = gateway
        .guarded(&call, Duration::from_secs(60), async {
            Ok::<_, String>("hello")
        })
        .await;
    println!("{ran:?}");
    gateway.close().await
}

//! Every public procedure, with who may call it. The manual's table of roles is made from this file.

use proofline_proto::v1::Role;

/// What an RPC requires of its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessRequirement {
    /// A valid client certificate: the response holds only hashes or certificates, which are
    /// public.
    Certificate,
    /// The collector that the request or its entry names, by the identity in its registration.
    ThatCollector,
    /// One of these roles, for the tenant in question.
    AnyOf(&'static [Role]),
}

/// When a console, which has only the role CONSOLE, may make a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConsoleAccess {
    Never,
    /// About its tenants: for itself, or for a person who may read the tenant.
    Tenants,
    /// Only for a person who may read the tenant.
    Person,
    /// Only for a person who may read the tenant's content.
    Content,
}

macro_rules! requirement {
    ([$($role:ident),+]) => { AccessRequirement::AnyOf(&[$(Role::$role),+]) };
    ($other:ident) => { AccessRequirement::$other };
}

macro_rules! rpcs {
    ($($service:ident { $($(#[$doc:meta])* $name:ident: $needs:tt, $console:ident;)+ })+) => {
        /// A public procedure, or a use of one that has its own roles.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Rpc { $($($(#[$doc])* $name,)+)+ }

        impl Rpc {
            /// Each of them, with its gRPC service or `Other`.
            pub const ALL: &[(&str, Self)] = &[$($((stringify!($service), Self::$name),)+)+];

            /// Returns what it requires of its caller.
            pub const fn needs(self) -> AccessRequirement {
                match self { $($(Self::$name => requirement!($needs),)+)+ }
            }

            pub(super) const fn console_access(self) -> ConsoleAccess {
                match self { $($(Self::$name => ConsoleAccess::$console,)+)+ }
            }
        }
    };
}

// SERVICE { PROCEDURE: what the caller needs, a console's access; }
rpcs! {
    Ingest {
        OpenLane: ThatCollector, Never;
        Append: ThatCollector, Never;
        Propose: ThatCollector, Never;
        AwaitApprovals: ThatCollector, Never;
        AppendStream: ThatCollector, Never;
        GetCollectorHead: ThatCollector, Never;
        GetSessionBinding: ThatCollector, Never;
        ListErasures: ThatCollector, Never;
        FindEvents: ThatCollector, Never;
        CheckToken: ThatCollector, Never;
        GetCall: ThatCollector, Never;
    }
    Audit {
        GetCheckpoint: Certificate, Never;
        WatchCheckpoints: Certificate, Never;
        GetEntry: [Auditor, Responder], Tenants;
        ReadEntries: [Auditor, Responder], Tenants;
        ListSessions: [Auditor, Responder], Tenants;
        ListSession: [Auditor, Responder], Tenants;
        GetInclusionProof: Certificate, Never;
        ProveOwnEntry: ThatCollector, Never;
        GetReceipt: Certificate, Never;
        GetConsistencyProof: Certificate, Never;
        ListAttestations: Certificate, Never;
        GetSessionProof: [Auditor, Responder], Tenants;
        GetFacts: [Auditor, Responder], Tenants;
        GetRegistrations: [Auditor], Tenants;
        TraceLineage: [Auditor, Responder], Tenants;
        ReadTenantRecord: [Auditor], Tenants;
    }
    Logs {
        ListLogs: Certificate, Never;
        PrepareSuccessor: [Operator], Never;
        AdmitReader: [Auditor], Never;
        ProveRows: [Auditor], Tenants;
        BeginBackup: [Auditor], Never;
        ReadSignatures: [Auditor], Never;
    }
    Control {
        SubmitCommand: [Operator, Responder], Never;
        ListAgents: [Auditor, Responder, Operator], Tenants;
        ListCollectors: [Auditor, Responder, Operator], Tenants;
        ClusterStatus: [Auditor, Responder, Operator], Tenants;
        GetRules: [Auditor, Responder, Operator], Tenants;
        ListApprovals: [Auditor, Responder, Operator], Tenants;
        ListUnresolved: [Auditor, Responder, Operator], Tenants;
        ListServers: [Auditor, Responder, Operator], Tenants;
        ListTools: [Auditor, Responder, Operator], Tenants;
        ListPurposes: [Auditor, Responder, Operator], Tenants;
        ListIncidents: [Auditor, Responder, Operator], Tenants;
        ListHolds: [Auditor, Responder, Operator], Tenants;
        ListOperators: [Auditor, Responder, Operator], Tenants;
        ListGrants: [Auditor, Responder, Operator], Tenants;
        ListContainments: [Auditor, Responder, Operator], Tenants;
        GetContainmentStatus: [Collector, Auditor, Responder, Operator], Tenants;
        WatchContainment: [Collector, Auditor, Responder, Operator], Tenants;
        ListOutlets: [Auditor, Responder, Operator], Tenants;
        ListDeliveries: [Auditor, Responder, Operator], Tenants;
        AfterContainment: [Auditor, Responder], Tenants;
        ChangeMembership: [Operator], Never;
        PutCertificates: [Operator, Responder], Never;
        GetCertificates: Certificate, Never;
        ListTokenKeys: [Auditor, Responder, Operator], Never;
        ListPseudonymKeys: [Auditor, Responder, Operator], Tenants;
    }
    Browse {
        GetOwnRoles: Certificate, Never;
        FindSessions: [Auditor, Responder], Tenants;
        CountKeys: [Auditor, Responder], Tenants;
        FindIssuers: [Auditor, Responder, Operator], Tenants;
        FollowTenant: [Auditor, Responder], Tenants;
        ListLaneEvents: ThatCollector, Never;
    }
    Payloads {
        PutPayload: ThatCollector, Never;
        GetPayload: [Auditor], Content;
        PutPayloads: ThatCollector, Never;
        ReadPayloads: [Auditor], Content;
        SearchPayloads: [Auditor], Content;
        GetErasure: [Auditor, Responder, Operator], Tenants;
        GetRetention: [Auditor, Responder, Operator], Tenants;
        PreviewRelease: [Auditor, Responder, Operator], Tenants;
    }
    Cluster {
        ListMembers: Certificate, Never;
        AnnounceLogServer: [Auditor], Never;
        GetAdmissionInputs: [Auditor, Responder, Operator], Never;
        ProveSigners: [Auditor, Responder, Operator], Tenants;
        FinishBackup: [Auditor], Never;
        AcceptClock: [Operator], Never;
        ListLossReports: [Auditor, Responder, Operator], Tenants;
        ReadRecentFacts: [Auditor, Responder], Tenants;
    }
    Other {
        /// An entry bundle over HTTP.
        EntryBundle: [Auditor], Never;
        /// `Control.SubmitCommand` of a command that only passkeys have signed.
        SubmitPasskeyCommand: [Operator, Responder], Person;
        /// `Payloads.GetPayload` of an action that requires approval.
        GetApprovalPayload: [Auditor, Responder], Content;
    }
}

//! The files of a development cluster: keys, certificates, genesis, policy, and a configuration for
//! each node.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail};
use ed25519_dalek::SigningKey;
use proofline_client::{generate_key, generate_rsa_key, policy_of, write_key, write_pem};
use proofline_joining::RootStore;
use proofline_ledger::limits::APPLY_VERSION;
use proofline_proto::v1;
use prost::Message as _;
use serde::{Deserialize, Serialize};

use crate::{
    authority::{Authority, Validity, write},
    port::Port,
};

/// Name of the log of a development cluster.
pub const ORIGIN: &str = "proofline.local/agents";
/// Trust domain of its certificates.
pub const TRUST_DOMAIN: &str = "proofline.local";
/// The tenant that the demonstration writes for.
pub const TENANT: &str = "acme";

/// Issuer of the security events of a development cluster.
pub const ISSUER: &str = "https://ledger.proofline.local";
/// Disk space that payloads must leave free: little, because a development cluster shares its
/// machine.
const RESERVE_MIB: u32 = 64;
/// The header of the outlets table, which is last in a node's configuration.
const OUTLETS: &str = "\n[outlets]\n";

/// Kind of a key that signs for outlets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutletKeyKind {
    /// For `RS256`.
    Rsa,
    /// For `EdDSA` and webhooks.
    Ed25519,
}

/// Whether the nodes and their clients use TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Tls {
    /// Mutual TLS, as in production.
    Mutual,
    /// None: loopback only.
    Off,
}

/// The identity and addresses of one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PlannedNode {
    /// Raft id.
    pub node_id: u64,
    /// Name, as in its certificate.
    pub name: String,
    /// Address for the other nodes.
    pub peer: SocketAddr,
    /// Address for clients.
    pub client: SocketAddr,
    /// Address for tiles and metrics.
    pub tiles: SocketAddr,
}

/// A cluster on this machine, as its directory describes it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    /// The directory; everything below is inside.
    #[serde(skip)]
    pub root: PathBuf,
    /// Whether TLS is used.
    pub tls: Tls,
    /// The nodes.
    pub nodes: Vec<PlannedNode>,
    /// Ids of those among them that were lost with a majority.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<u64>,
    /// Their reserved ports, if this plan allocated them.
    #[serde(skip)]
    ports: Vec<Port>,
}

/// The operators in the genesis of a development cluster, and their keys' roles.
pub const OPERATORS: [(&str, v1::OperatorRole); 4] = [
    ("alice", v1::OperatorRole::Registrar),
    ("bob", v1::OperatorRole::Registrar),
    ("rita", v1::OperatorRole::Responder),
    ("sam", v1::OperatorRole::Responder),
];

impl Plan {
    /// Creates a cluster of `nodes` nodes in an empty directory.
    ///
    /// # Errors
    /// When the directory is not empty or not writable.
    pub fn create(root: &Path, nodes: u64, tls: Tls) -> Result<Self> {
        let (nodes, ports) = plan_nodes(nodes)?;
        Ok(Self {
            ports,
            ..Self::create_at(root, nodes, tls)?
        })
    }

    /// Creates a cluster of nodes with the given addresses, in an empty directory.
    ///
    /// # Errors
    /// When the directory is not empty or not writable.
    pub fn create_at(root: &Path, nodes: Vec<PlannedNode>, tls: Tls) -> Result<Self> {
        fs::create_dir_all(root).with_context(|| format!("cannot create {}", root.display()))?;
        if fs::read_dir(root)?.next().is_some() {
            bail!(
                "{0} is not empty; `proofline-cluster down --remove --dir {0}` removes a cluster",
                root.display()
            );
        }

        let plan = Self {
            root: root.canonicalize()?,
            tls,
            nodes,
            lost: Vec::new(),
            ports: Vec::new(),
        };

        plan.write_keys()?;
        plan.write_certificates()?;
        for node in &plan.nodes {
            plan.write_config(node)?;
        }
        plan.write_profiles()?;
        write(
            &plan.root.join("cluster.json"),
            serde_json::to_vec_pretty(&plan)?,
        )?;
        Ok(plan)
    }

    /// Sets the ledger's initial apply version. Only valid before its first start.
    ///
    /// # Errors
    /// When the genesis file cannot be written.
    pub fn begin_under(&self, apply_version: u32) -> Result<()> {
        let path = self.root.join("genesis.bin");
        let genesis = v1::Genesis {
            apply_version,
            ..v1::Genesis::decode(&fs::read(&path)?[..])?
        };
        write(&path, genesis.encode_to_vec())
    }

    /// Reads the cluster that a directory holds.
    ///
    /// # Errors
    /// When the directory has no cluster.
    pub fn load(root: &Path) -> Result<Self> {
        let bytes = fs::read(root.join("cluster.json"))
            .with_context(|| format!("there is no cluster in {}", root.display()))?;
        let mut plan: Self = serde_json::from_slice(&bytes)?;
        plan.root = root.canonicalize()?;
        Ok(plan)
    }

    /// Returns the configuration file of a node.
    pub fn config(&self, node: &PlannedNode) -> PathBuf {
        self.root.join(format!("{}.toml", node.name))
    }

    /// Returns the client profile of an identity: `admin`, `auditor`, or a collector's.
    pub fn profile(&self, identity: &str) -> PathBuf {
        self.root.join("clients").join(format!("{identity}.toml"))
    }

    /// Returns the trust policy file.
    pub fn policy(&self) -> PathBuf {
        self.root.join("policy.txt")
    }

    /// Returns the key file of an operator.
    pub fn operator_key(&self, operator: &str) -> PathBuf {
        self.root.join("keys").join(format!("{operator}.key.pem"))
    }

    /// Adds an identity of a client with a certificate of its own, and returns its profile.
    ///
    /// # Errors
    /// When the files cannot be written.
    pub fn add_client(&self, identity: &str) -> Result<PathBuf> {
        self.client_authority()?
            .issue(&spiffe(identity), Validity::development())?
            .write(&self.root.join("clients"), identity)?;
        self.write_profile(identity)?;
        Ok(self.profile(identity))
    }

    /// Adds a node with a key, a certificate and a configuration of its own, and returns it with
    /// its cosigner key. It is no member yet: its key must be registered, and the membership
    /// changed.
    ///
    /// # Errors
    /// When the files cannot be written.
    pub fn add_node(&mut self) -> Result<(PlannedNode, v1::NodeKey)> {
        let node_id = self
            .nodes
            .iter()
            .map(|node| node.node_id)
            .max()
            .unwrap_or(0)
            + 1;
        let (mut planned, ports) = plan_nodes(1)?;
        self.ports.extend(ports);
        let mut node = planned.pop().context("no free ports")?;
        node.node_id = node_id;
        node.name = format!("node-{node_id}");

        let key = self.add_node_at(&node)?;
        Ok((node, key))
    }

    /// Adds a node whose id, name and addresses are given, with a key, a certificate and a
    /// configuration of its own, and returns its cosigner key. It is no member yet: its key must be
    /// registered, and the membership changed.
    ///
    /// # Errors
    /// When the files cannot be written.
    pub fn add_node_at(&mut self, node: &PlannedNode) -> Result<v1::NodeKey> {
        let key = new_key(
            &self
                .root
                .join("keys")
                .join(format!("{}.key.pem", node.name)),
        )?;
        self.issue_node(&self.peer_authority()?, &self.client_authority()?, node)?;

        self.nodes.push(node.clone());
        self.write_config(node)?;
        write(
            &self.root.join("cluster.json"),
            serde_json::to_vec_pretty(self)?,
        )?;

        Ok(v1::NodeKey {
            node_id: node.node_id,
            name: cosigner_name(&node.name),
            public_key: public(&key),
        })
    }

    /// Gives the survivor of a lost majority a certificate under a new peer root, which nodes added
    /// later share. All other nodes count as lost. They keep the old root, so they can come back
    /// and find each other.
    ///
    /// # Errors
    /// When the files cannot be written.
    pub fn new_peer_root(&mut self, survivor: &PlannedNode) -> Result<()> {
        let directory = self.root.join("tls");
        let former = format!("peers-root-{}", self.lost.len());
        for ending in ["pem", "key.pem"] {
            fs::rename(
                directory.join(format!("peers-root.{ending}")),
                directory.join(format!("{former}.{ending}")),
            )?;
        }

        let others = self
            .nodes
            .iter()
            .filter(|node| node.node_id != survivor.node_id);
        for node in others.clone() {
            write(
                &self.config(node),
                fs::read_to_string(self.config(node))?
                    .replace("peers-root.pem", &format!("{former}.pem")),
            )?;
        }
        self.lost = others.map(|node| node.node_id).collect();

        let peers = Authority::new("Proofline development peers")?;
        peers.write(&directory, "peers-root")?;
        peers
            .issue(
                &spiffe(&format!("node/{}", survivor.name)),
                Validity::development(),
            )?
            .write(&directory, &format!("{}-peer", survivor.name))?;

        write(
            &self.root.join("cluster.json"),
            serde_json::to_vec_pretty(self)?,
        )
    }

    /// Returns the directory of the keys that sign for outlets: the same for every node.
    pub fn outlet_keys(&self) -> PathBuf {
        self.root.join("outlets")
    }

    /// Generates a signing key for outlets.
    ///
    /// # Errors
    /// When the file is there already, or cannot be written.
    pub fn add_outlet_key(&self, id: &str, kind: OutletKeyKind) -> Result<()> {
        fs::create_dir_all(self.outlet_keys())?;
        let path = self.outlet_keys().join(format!("{id}.key.pem"));
        match kind {
            OutletKeyKind::Rsa => write_pem(&path, &generate_rsa_key()?)?,
            OutletKeyKind::Ed25519 => write_key(&path, &generate_key()?)?,
        }
        Ok(())
    }

    /// Sets how often a leader commits to the state, in milliseconds, in the configuration of every
    /// node.
    ///
    /// # Errors
    /// When a file cannot be read or written.
    pub fn commit_every(&self, milliseconds: u64) -> Result<()> {
        self.nodes.iter().try_for_each(|node| {
            self.configure(node, &format!("commitment_interval_ms = {milliseconds}"))
        })
    }

    /// Adds a line of TOML with a top-level key to a node's configuration.
    ///
    /// # Errors
    /// When the file cannot be read or written.
    pub fn configure(&self, node: &PlannedNode, line: &str) -> Result<()> {
        let text = fs::read_to_string(self.config(node))?;
        write(&self.config(node), format!("{line}\n{text}"))
    }

    /// Replaces the outlets table in every node's configuration with these lines of TOML.
    ///
    /// # Errors
    /// When a file cannot be read or written.
    pub fn configure_outlets(&self, lines: &str) -> Result<()> {
        for node in &self.nodes {
            let text = fs::read_to_string(self.config(node))?;
            let (kept, _) = text
                .split_once(OUTLETS)
                .context("the configuration has no [outlets] table")?;
            write(&self.config(node), format!("{kept}{OUTLETS}{lines}"))?;
        }
        Ok(())
    }

    fn issue_node(&self, peers: &Authority, clients: &Authority, node: &PlannedNode) -> Result<()> {
        let directory = self.root.join("tls");
        let id = spiffe(&format!("node/{}", node.name));

        peers
            .issue(&id, Validity::development())?
            .write(&directory, &format!("{}-peer", node.name))?;
        clients
            .issue_at(&id, Validity::development(), node.client.ip())?
            .write(&directory, &format!("{}-client", node.name))
    }

    fn write_keys(&self) -> Result<()> {
        let keys = self.root.join("keys");
        fs::create_dir_all(&keys)?;
        let log = new_key(&keys.join("log.key.pem"))?;

        let mut genesis = v1::Genesis {
            origin: ORIGIN.to_owned(),
            apply_version: APPLY_VERSION,
            log_public_key: public(&log),
            grants: grants(),
            ..Default::default()
        };

        for (name, role) in OPERATORS {
            let key = new_key(&self.operator_key(name))?;
            genesis.operators.push(v1::OperatorKey {
                operator_id: name.to_owned(),
                public_key: public(&key),
                roles: vec![role.into()],
                subject: name.to_owned(),
                groups: Vec::new(),
            });
        }

        for node in &self.nodes {
            let key = new_key(&keys.join(format!("{}.key.pem", node.name)))?;
            let name = cosigner_name(&node.name);
            genesis.nodes.push(v1::NodeKey {
                node_id: node.node_id,
                name,
                public_key: public(&key),
            });
        }

        write(&self.root.join("genesis.bin"), genesis.encode_to_vec())?;
        write(&self.policy(), policy_of(&genesis)?.encode())
    }

    fn write_certificates(&self) -> Result<()> {
        // The same root store as `proofline ca init` makes, so `access admit --roots` works with
        // it.
        RootStore::create(&self.root.join("tls"), TRUST_DOMAIN, None)?;
        let peers = self.peer_authority()?;
        let clients = self.client_authority()?;

        for node in &self.nodes {
            self.issue_node(&peers, &clients, node)?;
        }
        for identity in ["admin", "auditor"] {
            clients
                .issue(&spiffe(identity), Validity::development())?
                .write(&self.root.join("clients"), identity)?;
        }
        Ok(())
    }

    /// Returns the root that signs client certificates.
    ///
    /// # Errors
    /// When its files cannot be read.
    pub fn client_authority(&self) -> Result<Authority> {
        Authority::load(&self.root.join("tls"), "clients-root")
    }

    /// Returns the root that signs the nodes' certificates among themselves.
    ///
    /// # Errors
    /// When its files cannot be read.
    pub fn peer_authority(&self) -> Result<Authority> {
        Authority::load(&self.root.join("tls"), "peers-root")
    }

    fn write_config(&self, node: &PlannedNode) -> Result<()> {
        let tls = |usage: &str, roots: &str| {
            format!(
                "certificate = \"tls/{0}-{usage}.pem\"\n\
                 key = \"tls/{0}-{usage}.key.pem\"\n\
                 roots = \"tls/{roots}-root.pem\"\n",
                node.name
            )
        };

        let mut text = format!(
            "node_id = {}\n\
             data_dir = \"{name}\"\n\
             genesis = \"genesis.bin\"\n\
             log_key = \"keys/log.key.pem\"\n\
             node_key = \"keys/{name}.key.pem\"\n\
             peer_listen = \"{}\"\n\
             client_listen = \"{}\"\n\
             tiles_listen = \"{}\"\n\
             payload_reserve_mib = {RESERVE_MIB}\n",
            node.node_id,
            node.peer,
            node.client,
            node.tiles,
            name = node.name
        );

        if self.tls == Tls::Mutual {
            text += &format!(
                "\n[peer_tls]\n{}\n[client_tls]\n{}",
                tls("peer", "peers"),
                tls("client", "clients")
            );
        }

        for member in self
            .nodes
            .iter()
            .filter(|member| !self.lost.contains(&member.node_id))
        {
            text += &format!(
                "\n[[members]]\n\
                 node_id = {}\n\
                 name = \"{}\"\n\
                 peer_address = \"{}\"\n\
                 client_address = \"{}\"\n",
                member.node_id, member.name, member.peer, member.client
            );
        }

        text += &format!("{OUTLETS}keys = \"outlets\"\nissuer = \"{ISSUER}\"\n");
        write(&self.config(node), text)
    }

    /// Writes the profiles of `admin` and `auditor`, with every node that the plan has now.
    ///
    /// # Errors
    /// When the files cannot be written.
    pub fn write_profiles(&self) -> Result<()> {
        fs::create_dir_all(self.root.join("clients"))?;
        ["admin", "auditor"]
            .iter()
            .try_for_each(|identity| self.write_profile(identity))
    }

    fn write_profile(&self, identity: &str) -> Result<()> {
        let scheme = if self.tls == Tls::Mutual {
            "https"
        } else {
            "http"
        };
        let endpoints: Vec<String> = self
            .nodes
            .iter()
            .map(|node| format!("\"{scheme}://{}\"", node.client))
            .collect();

        let mut text = format!(
            "origin = \"{ORIGIN}\"\nendpoints = [{}]\npolicy = \"../policy.txt\"\n",
            endpoints.join(", ")
        );
        if self.tls == Tls::Mutual {
            text += &format!(
                "\n[tls]\n\
                 roots = \"../tls/clients-root.pem\"\n\
                 certificate = \"{identity}.pem\"\n\
                 key = \"{identity}.key.pem\"\n"
            );
        }
        write(&self.profile(identity), text)
    }
}

/// Returns the SPIFFE id of an identity of a development cluster.
pub fn spiffe(identity: &str) -> String {
    format!("spiffe://{TRUST_DOMAIN}/{identity}")
}

fn cosigner_name(node: &str) -> String {
    format!("{TRUST_DOMAIN}/{node}")
}

fn grants() -> Vec<v1::RoleGrant> {
    let grant = |identity: &str, role: v1::Role| v1::RoleGrant {
        spiffe_id: spiffe(identity),
        role: role.into(),
        tenant_id: "*".to_owned(),
    };
    vec![
        grant("admin", v1::Role::Operator),
        grant("admin", v1::Role::Responder),
        grant("admin", v1::Role::Auditor),
        grant("auditor", v1::Role::Auditor),
    ]
}

fn new_key(path: &Path) -> Result<SigningKey> {
    let mut seed = [0; 32];
    getrandom::fill(&mut seed)
        .map_err(|error| anyhow::anyhow!("the system has no random numbers: {error}"))?;
    let key = SigningKey::from_bytes(&seed);
    write(path, proofline_client::key_pem(&key).as_bytes())?;
    Ok(key)
}

fn public(key: &SigningKey) -> Vec<u8> {
    key.verifying_key().to_bytes().to_vec()
}

/// Plans nodes on free ports, which stay reserved while the returned ports are held.
fn plan_nodes(count: u64) -> Result<(Vec<PlannedNode>, Vec<Port>)> {
    let mut held = Vec::new();
    let mut free = || -> Result<SocketAddr> {
        let port = Port::any()?;
        let address = port.address();
        held.push(port);
        Ok(address)
    };

    let nodes = (1..=count)
        .map(|node_id| {
            Ok(PlannedNode {
                node_id,
                name: format!("node-{node_id}"),
                peer: free()?,
                client: free()?,
                tiles: free()?,
            })
        })
        .collect::<Result<_>>()?;
    Ok((nodes, held))
}

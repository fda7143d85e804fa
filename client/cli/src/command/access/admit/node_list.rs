//! The file of `--nodes`, and the requests that `access join node` would make on those machines.

use std::{
    collections::BTreeSet,
    fs,
    net::SocketAddr,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail, ensure};
use proofline_client::{IfExists, read_text};
use proofline_joining::{
    Certificates, ExternalTls, JoinRequest, KeyFiles, RequestedIdentity, TlsDirectory, parse_host,
};
use serde::Deserialize;

use super::{RequestFile, addresses};
use crate::command::access::join::arguments::{CLIENT_PORT, PEER_PORT, TILES_LISTEN};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NodeList {
    own_ca: Option<OwnCa>,
    #[serde(rename = "node")]
    nodes: Vec<Node>,
}

/// Where another CA keeps the certificates on each node.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OwnCa {
    domain: String,
    tls: String,
    peer_tls: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Node {
    name: String,
    host: String,
    #[serde(default)]
    aliases: Vec<String>,
    peer_port: Option<u16>,
    client_port: Option<u16>,
    tiles_listen: Option<SocketAddr>,
}

impl NodeList {
    pub(super) fn read(path: &Path) -> Result<Self> {
        let parse = || Self::parse(&read_text(path)?);
        parse().with_context(|| path.display().to_string())
    }

    pub(super) fn has_own_ca(&self) -> bool {
        self.own_ca.is_some()
    }

    /// Makes each node's keys and request, in a new directory of its name below `parent`.
    pub(super) fn requests(&self, parent: &Path) -> Result<Vec<RequestFile>> {
        let request = |node: &Node| {
            let name = &node.name;
            let directory = &parent.join(name);
            fs::DirBuilder::new().mode(0o700).create(directory)?;

            let certificates = self
                .own_ca
                .as_ref()
                .map(|ca| ca.certificates(name))
                .transpose()?;
            let request = JoinRequest::with_certificates(
                node.wants()?,
                &KeyFiles { directory, name },
                certificates,
            )?;

            let path = directory.join(format!("{name}.request"));
            request.write(&path, IfExists::Kept)?;
            RequestFile::read(&path)
        };
        self.nodes.iter().map(request).collect()
    }

    fn parse(text: &str) -> Result<Self> {
        let list: Self = toml::from_str(text)?;
        ensure!(!list.nodes.is_empty(), "it lists no [[node]]");

        let mut seen = BTreeSet::new();
        for node in &list.nodes {
            let name = node.name.clone();
            ensure!(
                Path::new(&name).file_name() == Some(name.as_ref()),
                "{name:?} is not a valid name for a node"
            );

            let (peer, client) = addresses(&node.wants()?).expect("a node has addresses");
            for unique in [name, peer, client] {
                if let Some(twice) = seen.replace(unique) {
                    bail!("{twice} is listed twice");
                }
            }
        }
        Ok(list)
    }
}

impl Node {
    fn wants(&self) -> Result<RequestedIdentity> {
        Ok(RequestedIdentity::Node {
            host: parse_host(&self.host)?,
            aliases: self
                .aliases
                .iter()
                .map(|alias| parse_host(alias))
                .collect::<Result<_>>()?,
            peer_port: self.peer_port.unwrap_or(PEER_PORT),
            client_port: self.client_port.unwrap_or(CLIENT_PORT),
            tiles_listen: self
                .tiles_listen
                .map_or_else(|| TILES_LISTEN.to_owned(), |address| address.to_string()),
        })
    }
}

impl OwnCa {
    fn certificates(&self, node: &str) -> Result<Certificates> {
        let directory = |pattern: &str| {
            let path = PathBuf::from(pattern.replace("{name}", node));
            ensure!(
                path.is_absolute(),
                "{pattern:?} in [own_ca] is a path on the nodes, so it must be absolute"
            );
            TlsDirectory::new(&path)
        };

        let files = ExternalTls {
            client: directory(&self.tls)?,
            peer: Some(directory(&self.peer_tls)?),
        };
        Certificates::external(format!("spiffe://{}/node/{node}", self.domain), files)
    }
}

#[cfg(test)]
mod tests {
    use proofline_testing::assert_error;

    use super::*;

    #[test]
    fn faulty_list_is_refused() {
        let with = |second: &str| {
            NodeList::parse(&format!(
                "node = [{{ name = 'a', host = 'a' }}, {{ {second} }}]"
            ))
        };
        with("name = 'b', host = 'a', peer_port = 1, client_port = 2").unwrap();

        for (second, reason) in [
            ("name = 'a', host = 'b'", "a is listed twice"),
            ("name = 'b', host = 'a'", "a:7400 is listed twice"),
            ("name = '../b', host = 'b'", "not a valid name"),
            ("name = 'b', host = 'b:7443'", "not a host name"),
            ("name = 'b', host = 'b', port = 1", "unknown field"),
        ] {
            assert_error(with(second), reason);
        }
        assert_error(NodeList::parse("node = []"), "lists no");
    }
}

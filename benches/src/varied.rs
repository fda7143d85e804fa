//! The varied load on growing ledgers, beside other builds and stores.
//!
//! The systems take turns, a stretch of the load each, so that drift in the machine's speed affects
//! them equally.

mod system;

use std::{path::PathBuf, time::Duration};

use anyhow::Result;
use clap::Args;
use proofline_apply_bench::{BATCH_EVENTS, call};
use proofline_cluster::Binaries;

use self::system::{GrowingLedger, GrowingTable, PeerKind, PeerStore, Usage};
use crate::{
    conditions, latency::LatencySamples, load::BenchOptions, postgres::event_table::Integrity,
    report, routine,
};

const STRETCHES: u64 = 10;
const LISTING_ROUNDS: usize = 5;
const VERDICTS_PER_STRETCH: u64 = 1_000;
const SESSION_FILTERS: [&str; 4] = [
    "--verdict deny",
    "--resource file:///srv/app/00007.toml",
    "--agent agent-7",
    "--person person-7",
];

#[derive(Debug, Args)]
pub(crate) struct VariedLoad {
    /// Number of entries
    #[arg(long, default_value_t = 3_000_000, value_parser = clap::value_parser!(u64).range(1_000..))]
    entries: u64,
    /// Number of servers of Proofline, etcd and PostgreSQL. With 1, none has a replica
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..), conflicts_with = "routine")]
    nodes: u64,
    /// Also measure the programs in this directory, under their newest apply version; repeatable
    #[arg(long, value_name = "DIR")]
    build: Vec<PathBuf>,
    /// Let the proofline-node in this directory write the ledger, and upgrade to this build for the
    /// last stretch
    #[arg(long, value_name = "DIR")]
    written_by: Option<PathBuf>,
    /// Also write the events to this etcd, each under its session and id
    #[arg(long, value_name = "PROGRAM")]
    etcd: Option<PathBuf>,
    /// Also write them to an indexed table of PostgreSQL, of whose standbys one must sync each commit
    #[arg(long, value_delimiter = ',', value_name = "KINDS")]
    postgres: Vec<Integrity>,
    /// Also write them to this immudb, with one synchronous replica
    #[arg(long, value_name = "PROGRAM")]
    immudb: Option<PathBuf>,
    /// Then time routine commands, a restart, a new node, a backup, a replay and a restore; needs two thirds more disk
    #[arg(long)]
    routine: bool,
    /// Directory for the databases; a million entries need about 2 GiB in each system
    #[arg(long, default_value = "target/bench-data", value_name = "DIR")]
    data: PathBuf,
}

impl VariedLoad {
    pub(crate) async fn run(&self) -> Result<()> {
        let bench = BenchOptions::new(self.data.clone(), Duration::ZERO)?;
        report::print_conditions(&conditions::measure(bench.data())?);

        let first_build = match &self.written_by {
            Some(directory) => Binaries::in_directory(directory),
            None => Binaries::beside_current()?,
        };
        let mut ledgers =
            vec![GrowingLedger::start(&bench, "this build", first_build, self.nodes).await?];
        for directory in &self.build {
            let build = Binaries::in_directory(&directory.canonicalize()?);
            ledgers.push(
                GrowingLedger::start(&bench, &directory.to_string_lossy(), build, self.nodes)
                    .await?,
            );
        }

        let mut peers = Vec::new();
        for (kind, program) in [
            (PeerKind::Etcd, &self.etcd),
            (PeerKind::Immudb, &self.immudb),
        ] {
            if let Some(program) = program {
                peers.push(PeerStore::start(&bench, kind, program, self.nodes).await?);
            }
        }

        let mut tables = Vec::new();
        for integrity in &self.postgres {
            tables.push(GrowingTable::start(&bench, *integrity, self.nodes).await?);
        }

        self.grow(&mut ledgers, peers, tables).await?;
        time_reads(&ledgers).await?;
        time_verdicts(&mut ledgers, self.entries).await?;
        for ledger in &mut ledgers {
            ledger.print_peaks()?;
            println!("its restart took {:.1?}", ledger.restart().await?);
        }

        ledgers.truncate(1);
        match ledgers.pop().map(GrowingLedger::into_cluster) {
            Some(mut running) if self.routine => routine::measure(&mut running, self.entries).await,
            _ => Ok(()),
        }
    }

    async fn grow(
        &self,
        ledgers: &mut [GrowingLedger],
        mut peers: Vec<PeerStore>,
        mut tables: Vec<GrowingTable>,
    ) -> Result<()> {
        let batches = self.entries.div_ceil(STRETCHES * BATCH_EVENTS);
        for stretch in 1..=STRETCHES {
            if stretch == STRETCHES
                && self.written_by.is_some()
                && let Some(ledger) = ledgers.first_mut()
            {
                println!("\nupgrading to this build");
                ledger.upgrade().await?;
            }

            let numbers = (stretch - 1) * batches..stretch * batches;
            Usage::print_heading(&format!("up to {} entries", numbers.end * BATCH_EVENTS));
            for ledger in &mut *ledgers {
                ledger.write(numbers.clone()).await?;
            }
            for peer in &mut peers {
                peer.write(numbers.clone()).await?;
            }
            for table in &mut tables {
                table.write(numbers.clone()).await?;
            }
        }

        Usage::print_heading(&match self.nodes {
            1 => "in all, one server, no replicas".to_owned(),
            servers => format!("in all, {servers} servers each"),
        });
        let meters = ledgers
            .iter()
            .map(|it| &it.meter)
            .chain(peers.iter().map(|it| &it.meter))
            .chain(tables.iter().map(|it| &it.meter));
        meters.for_each(|meter| meter.print_total());

        for table in tables {
            table.print_size().await?;
        }
        Ok(())
    }
}

/// Times whole commands, each build's against its own cluster.
async fn time_reads(ledgers: &[GrowingLedger]) -> Result<()> {
    let [first, _] = call(0, 0);
    let listings = SESSION_FILTERS.map(|filter| format!("session list {filter}"));
    let proofs = [
        format!(
            "evidence prove --session {} --position 0 --out proof --force",
            first.session_id()
        ),
        "log query --resource file:///srv/app/00007.toml".to_owned(),
    ];

    for line in listings.into_iter().chain(proofs) {
        let line = format!("proofline {line} --tenant acme");
        let mut times: Vec<_> = ledgers
            .iter()
            .map(|ledger| (ledger, LatencySamples::new()))
            .collect();
        for _ in 0..LISTING_ROUNDS {
            for (ledger, samples) in &mut times {
                samples.add(ledger.time(&line).await?, 1);
            }
        }

        println!("\n{line} (medians)");
        for (ledger, samples) in times {
            println!("{:>8.0} ms  {}", samples.p50_ms(), ledger.meter.name);
        }
    }
    Ok(())
}

/// Times further calls of the load, one at a time.
async fn time_verdicts(ledgers: &mut [GrowingLedger], entries: u64) -> Result<()> {
    let mut times = Vec::from_iter(ledgers.iter_mut().map(|it| (it, LatencySamples::new())));
    for stretch in 0..STRETCHES {
        // The load has used fewer numbers, since a call has two entries.
        let first = entries + stretch * VERDICTS_PER_STRETCH;
        for (ledger, samples) in &mut times {
            for number in first..first + VERDICTS_PER_STRETCH {
                samples.add(ledger.time_verdict(number).await?, 1);
            }
            ledger.settle().await?;
        }
    }

    println!("\na verdict's p50 and p99");
    for (ledger, samples) in times {
        let (median, tail) = (samples.p50_ms(), samples.p99_ms());
        println!("{median:>8.2} ms {tail:>8.2} ms  {}", ledger.meter.name);
    }
    Ok(())
}

//! Serves the log as C2SP tlog-tiles over HTTP: the checkpoint and hash tiles are public, entry
//! bundles are for auditors.
//!
//! Callers may be unauthenticated, so concurrent reads are limited, and the partial tile is cached.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwapOption;
use axum::{
    Extension, Router,
    body::Body,
    extract::{FromRef, Path, State},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse as _, Response},
    routing::get,
};
use proofline_ledger::{EntryIndex, LogTree, StoreFault, Table, TreeSize, listing};
use proofline_proto::logs;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Code, Status};

use crate::{
    api::{
        access::{Caller, Rpc, TenantScope},
        grpc::{LogRouter, NodeContext, OpenLog, PURPOSE},
    },
    outlets,
    storage::{archive::number_path, state::StateDb},
};

/// Hashes in a full tile, entries in a full bundle.
const WIDTH: u64 = 256;
const TILE_HASHES: usize = 256;
const HASH_BYTES: usize = 32;
/// Full tiles never change.
const IMMUTABLE: &str = "public, max-age=31536000, immutable";
const SECONDS: &str = "public, max-age=1";
/// Short, so that a new key is fetched soon after a token names it.
const MINUTES: &str = "public, max-age=60";
const PRIVATE: &str = "private, max-age=3600";
/// Concurrency limit for this listener's reads of the store.
const READS_MAX: usize = 8;
/// How long a request waits for a read permit.
const PERMIT_TIMEOUT: Duration = Duration::from_millis(250);
/// The `Retry-After` value, in seconds.
const RETRY_AFTER_S: &str = "1";

/// The cached partial tile at level 0. Its hashes never change; new ones are only appended.
#[derive(Debug)]
struct PartialTile {
    number: u64,
    bytes: Vec<u8>,
}

/// What all requests of this listener share.
#[derive(Clone, Debug)]
struct TileReadState {
    reads: Arc<Semaphore>,
    edge: Arc<ArcSwapOption<PartialTile>>,
}

impl TileReadState {
    fn new(reads: usize) -> Self {
        Self {
            reads: Arc::new(Semaphore::new(reads)),
            edge: Arc::default(),
        }
    }

    /// Acquires a read permit, with a timeout.
    async fn acquire_permit(&self) -> Result<OwnedSemaphorePermit, Response> {
        let permit =
            tokio::time::timeout(PERMIT_TIMEOUT, Arc::clone(&self.reads).acquire_owned()).await;
        permit.ok().and_then(Result::ok).ok_or_else(|| {
            (
                StatusCode::SERVICE_UNAVAILABLE,
                [(header::RETRY_AFTER, RETRY_AFTER_S)],
                "too many reads at once: try again later\n",
            )
                .into_response()
        })
    }

    /// Returns the partial tile from the cache, if it was read at this width or a greater one.
    fn cached(&self, level: u8, name: TileName) -> Option<Vec<u8>> {
        let edge = self.edge.load();
        let edge = edge
            .as_deref()
            .filter(|edge| level == 0 && edge.number == name.number)?;
        edge.bytes.get(..name.bytes()).map(<[u8]>::to_vec)
    }

    fn cache(&self, level: u8, number: u64, bytes: &[u8]) {
        let newest = self.edge.load().as_deref().map_or(0, |edge| edge.number);
        if level == 0
            && number >= newest
            && !bytes.is_empty()
            && bytes.len() < HASH_BYTES * TILE_HASHES
        {
            self.edge.store(Some(Arc::new(PartialTile {
                number,
                bytes: bytes.to_vec(),
            })));
        }
    }
}

#[derive(Clone)]
struct TileService {
    api: NodeContext,
    shared: TileReadState,
}

impl FromRef<TileService> for NodeContext {
    fn from_ref(tiles: &TileService) -> Self {
        tiles.api.clone()
    }
}

/// Builds the routes of the tile listener. `Option<Caller>` comes from the listener, and is `None`
/// without a client certificate.
pub fn routes(api: NodeContext) -> Router {
    let shared = TileReadState::new(READS_MAX);
    let logs = log_routes(LogRouter::Node(Arc::new(api.clone())), shared.clone());
    Router::new()
        .route("/metrics", get(metrics))
        .route("/.well-known/ssf-configuration", get(transmitter))
        .route("/jwks.json", get(key_set))
        .route("/readyz", get(ready))
        .with_state(TileService { api, shared })
        .merge(logs)
}

/// Makes the routes of a server of one ended log.
pub(crate) fn routes_of(router: LogRouter) -> Router {
    log_routes(router, TileReadState::new(READS_MAX))
}

fn log_routes(router: LogRouter, shared: TileReadState) -> Router {
    let of_one = Router::new()
        .route("/checkpoint", get(checkpoint))
        .route("/tile/entries/{*path}", get(bundle))
        .route("/tile/{level}/{*path}", get(tile));
    of_one
        .clone()
        .nest("/log/{log}", of_one)
        .route("/livez", get(|| async { "ok\n" }))
        .with_state((router, shared))
}

/// The parts of a path.
#[derive(Default, serde::Deserialize)]
#[serde(default)]
struct TilePathParams {
    log: Option<u32>,
    level: String,
    path: String,
}

impl TilePathParams {
    /// A path without a number means the first log for ever: caches keep its tiles.
    async fn open(&self, router: &LogRouter, caller: Option<&Caller>) -> Result<OpenLog, Response> {
        router
            .open(self.log.or(Some(0)), caller)
            .await
            .map_err(|status| refused(&status))
    }
}

async fn metrics(State(api): State<NodeContext>) -> Response {
    (
        [(
            header::CONTENT_TYPE,
            "application/openmetrics-text; version=1.0.0; charset=utf-8",
        )],
        crate::api::gauges::scrape(&api),
    )
        .into_response()
}

async fn transmitter(State(api): State<NodeContext>) -> Response {
    match outlets::transmitter(&api.outlets) {
        Some(text) => (
            [
                (header::CONTENT_TYPE, "application/json"),
                (header::CACHE_CONTROL, MINUTES),
            ],
            text,
        )
            .into_response(),
        None => (
            StatusCode::NOT_FOUND,
            "the configuration of this node has no issuer\n",
        )
            .into_response(),
    }
}

async fn key_set(State(tiles): State<TileService>) -> Response {
    let permit = match tiles.shared.acquire_permit().await {
        Ok(permit) => permit,
        Err(busy) => return busy,
    };

    let settings = Arc::clone(&tiles.api.outlets);
    let read = tokio::task::spawn_blocking(move || {
        let set = outlets::key_set(&settings);
        drop(permit);
        set
    });

    match read.await {
        Ok(Ok(Some(set))) => (
            [
                (header::CONTENT_TYPE, "application/jwk-set+json"),
                (header::CACHE_CONTROL, MINUTES),
            ],
            set,
        )
            .into_response(),
        Ok(Ok(None)) => (StatusCode::NOT_FOUND, "this node has no outlet keys\n").into_response(),
        Ok(Err(error)) => {
            tracing::error!(%error, "cannot read the directory of outlet keys");
            (
                StatusCode::INTERNAL_SERVER_ERROR,
                "this node cannot read its outlet keys\n",
            )
                .into_response()
        }
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

async fn ready(State(api): State<NodeContext>) -> Response {
    match api.readiness() {
        Ok(()) => (StatusCode::OK, "ready\n").into_response(),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")).into_response(),
    }
}

async fn checkpoint(
    State((router, _)): State<(LogRouter, TileReadState)>,
    Path(params): Path<TilePathParams>,
) -> Result<Response, Response> {
    let log = params.open(&router, None).await?;
    let note = log.note().map_err(|status| refused(&status))?;
    let Some(note) = note else {
        return Ok((StatusCode::NOT_FOUND, "no checkpoint is published yet\n").into_response());
    };

    let headers = [
        (header::CONTENT_TYPE, "text/plain; charset=utf-8"),
        (header::CACHE_CONTROL, SECONDS),
    ];
    Ok((headers, note).into_response())
}

/// Number and width of a tile, as its path says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct TileName {
    number: u64,
    width: u64,
}

impl TileName {
    /// Parses `x001/x234/067` or `x001/x234/067.p/112`: one form for each tile.
    fn parse(path: &str) -> Option<Self> {
        let (number, width) = match path.split_once(".p/") {
            Some((number, width)) => (
                number,
                width.parse().ok().filter(|parsed: &u64| {
                    (1..WIDTH).contains(parsed) && parsed.to_string() == width
                })?,
            ),
            None => (path, WIDTH),
        };

        let mut value: u64 = 0;
        let mut groups = number.split('/').peekable();
        while let Some(group) = groups.next() {
            let digits = if groups.peek().is_some() {
                group.strip_prefix('x')?
            } else {
                group
            };
            if digits.len() != 3 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
                return None;
            }
            value = value.checked_mul(1000)?.checked_add(digits.parse().ok()?)?;
        }

        let name = Self {
            number: value,
            width,
        };
        (number_path(value) == number).then_some(name)
    }

    /// Length of the hash tile in bytes.
    fn bytes(self) -> usize {
        usize::try_from(self.width).unwrap_or(TILE_HASHES) * HASH_BYTES
    }
}

async fn tile(
    State((router, shared)): State<(LogRouter, TileReadState)>,
    Path(params): Path<TilePathParams>,
) -> Result<Response, Response> {
    let level: Option<u8> = params
        .level
        .parse()
        .ok()
        .filter(|level: &u8| *level < 64 && level.to_string() == params.level);
    let (level, name) = level
        .zip(TileName::parse(&params.path))
        .ok_or_else(not_a_tile)?;

    // The cache key is the tile's number across all logs.
    let number =
        logs::first(params.log.unwrap_or(0)) / WIDTH + name.number.min(logs::SPAN / WIDTH - 1);
    if let Some(known) = shared.cached(level, TileName { number, ..name }) {
        return Ok(serve(Ok(Some(known)), IMMUTABLE));
    }

    let permit = shared.acquire_permit().await?;
    let log = params.open(&router, None).await?;
    let read = log.read_published(move |state, size| {
        let bytes: Vec<u8> = LogTree::new(state, size)
            .tile(level, name.number)?
            .iter()
            .flat_map(|hash| hash.0)
            .collect();
        shared.cache(level, number, &bytes);
        // The read holds the permit, not the request, so a caller cannot free it by disconnecting.
        drop(permit);
        Ok(bytes.get(..name.bytes()).map(<[u8]>::to_vec))
    });
    Ok(serve(read.await, IMMUTABLE))
}

async fn bundle(
    State((router, shared)): State<(LogRouter, TileReadState)>,
    Extension(caller): Extension<Option<Caller>>,
    headers: HeaderMap,
    Path(params): Path<TilePathParams>,
) -> Result<Response, Response> {
    let name = TileName::parse(&params.path).ok_or_else(not_a_tile)?;
    let unauthenticated = || {
        (
            StatusCode::UNAUTHORIZED,
            "entry bundles require the client certificate of an auditor\n",
        )
            .into_response()
    };
    let caller = caller.ok_or_else(unauthenticated)?;

    let log = params.open(&router, Some(&caller)).await?;
    log.check_role(&caller, Rpc::EntryBundle, TenantScope::Everything)
        .map_err(|status| refused(&status))?;
    log.record_read(
        &caller,
        headers.get(PURPOSE).map_or(&[], |given| given.as_bytes()),
    )
    .await
    .map_err(|status| refused(&status))?;

    let permit = shared.acquire_permit().await?;
    let read = log.read_published(move |state, size| {
        let framed = read_bundle(state, size, name);
        drop(permit);
        framed
    });
    Ok(serve(read.await, PRIVATE))
}

fn read_bundle(
    state: &StateDb,
    size: TreeSize,
    name: TileName,
) -> Result<Option<Vec<u8>>, StoreFault> {
    let Some(from) = name
        .number
        .checked_mul(WIDTH)
        .filter(|from| from.saturating_add(name.width) <= size.leaves())
    else {
        return Ok(None);
    };

    let from = size.start().0 + from;
    let limit = usize::try_from(name.width).unwrap_or(usize::MAX);
    let entries = listing::entries(
        state,
        EntryIndex(from),
        EntryIndex(from + name.width),
        limit,
    )?;
    if entries.len() != limit {
        return Err(StoreFault::Damaged {
            table: Table::Entries,
            key: from.to_be_bytes().to_vec(),
        });
    }

    let framed = |entry: Vec<u8>| {
        [
            &u16::try_from(entry.len()).unwrap_or(u16::MAX).to_be_bytes()[..],
            &entry,
        ]
        .concat()
    };
    Ok(Some(entries.into_iter().flat_map(framed).collect()))
}

fn serve(read: Result<Option<Vec<u8>>, Status>, cache: &'static str) -> Response {
    match read {
        Ok(Some(bytes)) => {
            let headers = [
                (header::CONTENT_TYPE, "application/octet-stream"),
                (header::CACHE_CONTROL, cache),
            ];
            (headers, Body::from(bytes)).into_response()
        }
        Ok(None) => (
            StatusCode::NOT_FOUND,
            "not covered by the newest published checkpoint\n",
        )
            .into_response(),
        Err(status) => refused(&status),
    }
}

fn refused(status: &Status) -> Response {
    match status.code() {
        Code::PermissionDenied => (
            StatusCode::FORBIDDEN,
            "entry bundles require the role AUDITOR for all tenants\n",
        )
            .into_response(),
        Code::Unavailable | Code::FailedPrecondition => (
            StatusCode::SERVICE_UNAVAILABLE,
            format!("{}\n", status.message()),
        )
            .into_response(),
        _ => failed(status.message()),
    }
}

/// A read that failed says nothing about what is published: a mirror must not take it for a tile
/// that is not there.
fn failed(reason: &str) -> Response {
    tracing::error!(reason, "cannot read a tile");
    (
        StatusCode::INTERNAL_SERVER_ERROR,
        "this node cannot read its disk\n",
    )
        .into_response()
}

fn not_a_tile() -> Response {
    (StatusCode::BAD_REQUEST, "not the path of a tile\n").into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tile_has_one_name() {
        let full = |number| {
            Some(TileName {
                number,
                width: WIDTH,
            })
        };
        assert_eq!(TileName::parse("000"), full(0));
        assert_eq!(TileName::parse("x001/x234/067"), full(1_234_067));
        assert_eq!(TileName::parse("x001/000"), full(1_000));
        assert_eq!(
            TileName::parse("067.p/112"),
            Some(TileName {
                number: 67,
                width: 112
            })
        );
        for other in [
            "",
            "0",
            "0000",
            "x000/067",
            "1/067",
            "x001/x067",
            "067.p/0",
            "067.p/256",
            "067.p/01",
            "067.p/",
            "-01",
            "+01",
        ] {
            assert_eq!(TileName::parse(other), None, "{other:?}");
        }
    }

    #[test]
    fn tile_names_round_trip() {
        for number in [0, 1, 999, 1_000, 999_999, 1_000_000, 1_234_067] {
            let name = TileName {
                number,
                width: WIDTH,
            };
            assert_eq!(TileName::parse(&number_path(number)), Some(name));
        }
    }

    #[tokio::test]
    async fn excess_reads_are_told_to_retry() {
        let shared = TileReadState::new(1);
        let turn = shared.acquire_permit().await.unwrap();
        let busy = shared.acquire_permit().await.unwrap_err();
        assert_eq!(busy.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(busy.headers()[header::RETRY_AFTER], RETRY_AFTER_S);
        drop(turn);
        drop(shared.acquire_permit().await.unwrap());
    }

    #[test]
    fn store_failure_is_not_a_missing_tile() {
        assert_eq!(serve(Ok(None), IMMUTABLE).status(), StatusCode::NOT_FOUND);
        let response = serve(Err(Status::data_loss("a damaged row")), IMMUTABLE);
        assert_eq!(response.status(), StatusCode::INTERNAL_SERVER_ERROR);
        assert!(!response.headers().contains_key(header::CACHE_CONTROL));
    }

    #[test]
    fn edge_tile_is_cached_up_to_its_read_width() {
        let shared = TileReadState::new(1);
        let named = |number, width| TileName { number, width };
        shared.cache(0, 7, &[1; 5 * HASH_BYTES]);
        assert_eq!(shared.cached(0, named(7, 5)), Some(vec![1; 5 * HASH_BYTES]));
        assert_eq!(shared.cached(0, named(7, 2)), Some(vec![1; 2 * HASH_BYTES]));
        for other in [named(7, 6), named(7, WIDTH), named(6, 5), named(8, 5)] {
            assert_eq!(shared.cached(0, other), None, "{other:?}");
        }
        assert_eq!(shared.cached(1, named(7, 5)), None);
        // An older tile, and a full one, are rows of their own.
        shared.cache(0, 6, &[2; 5 * HASH_BYTES]);
        shared.cache(0, 8, &[2; TILE_HASHES * HASH_BYTES]);
        // A tile beyond the log is not cached.
        shared.cache(0, 9, &[]);
        assert!(shared.cached(0, named(7, 5)).is_some());
    }
}

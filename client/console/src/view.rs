//! The state behind an open page. It is loaded once, then updated from the tenant's entry stream
//! while a browser watches.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use anyhow::Result;
use maud::Html;
use proofline_verifier::LogEntry;
use proofline_views::entry::TenantStream;
use tokio::{
    sync::{mpsc, oneshot, watch},
    task::AbortHandle,
    time::{sleep, timeout},
};

use crate::{
    content::{ContentRequest, ContentState},
    context::RequestContext,
    layout::{self, PageContent, StreamStatus, ViewStatus},
    reader::locked,
};

const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);
const RECONNECT_DELAY: Duration = Duration::from_secs(1);
/// A page forgets content after this long, or once the tenant may have had an erasure.
const CONTENT_KEPT: Duration = Duration::from_mins(10);
const ERASURE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// One kind of page, as the data that it has loaded so far.
pub(crate) trait Screen: Default + Send + 'static {
    const IS_LIVE: bool = true;
    /// For a page without a stream: whether [`Self::tick`] reads all of it again.
    const IS_POLLED: bool = false;

    /// Queries the ledger, and stores each response in the view as it arrives.
    fn load(view: &View<Self>) -> impl Future<Output = Result<()>> + Send;

    /// Applies entries from the stream. The loaded data may already cover the first ones.
    /// Read-audit entries are never among them.
    fn add(_view: &View<Self>, _entries: &[LogEntry]) -> impl Future<Output = Result<()>> + Send {
        async { Ok(()) }
    }

    /// Updates what changes with time alone. It must not make a request that the log records.
    fn tick(_view: &View<Self>) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Says which content the page's button reads.
    fn content_request(&self, _at: &RequestContext) -> Option<ContentRequest> {
        None
    }

    /// Does what the page's button for content asks. [`Self::set_content`] with `NotRead` must
    /// forget the result.
    fn read_content(view: &View<Self>) -> impl Future<Output = ()> + Send {
        async {
            if let Some(request) = view.read(|screen| screen.content_request(view)) {
                let content = request.read(view).await;
                view.update(|screen| screen.set_content(content));
            }
        }
    }

    fn set_content(&mut self, _content: ContentState) {}

    fn show(&self, at: &RequestContext) -> PageContent;
}

/// The side of a view that loads its data.
#[derive(derive_more::Deref)]
pub(crate) struct View<S> {
    #[deref]
    visit: RequestContext,
    screen: Arc<Mutex<S>>,
    status: watch::Sender<ViewStatus>,
    watchers: watch::Receiver<usize>,
}

impl<S: Screen> View<S> {
    pub(crate) fn read<T>(&self, read: impl FnOnce(&S) -> T) -> T {
        read(&locked(&self.screen))
    }

    pub(crate) fn update<T>(&self, change: impl FnOnce(&mut S) -> T) -> T {
        let result = change(&mut locked(&self.screen));
        self.status.send_modify(|_| {});
        result
    }

    pub(crate) fn count_entries(&self, entries: usize) {
        self.status
            .send_modify(|status| status.entries = status.entries.max(entries));
    }

    /// Awaits one response and stores it in the screen.
    pub(crate) async fn fill<T>(
        &self,
        part: fn(&mut S) -> &mut T,
        response: impl Future<Output = T>,
    ) {
        let response = response.await;
        self.update(|screen| *part(screen) = response);
    }

    async fn run(self, clicks: mpsc::Receiver<oneshot::Sender<()>>) {
        // An alert may arrive before this node has published its entry. If this fails, each
        // response still says where it ends.
        drop(
            self.connection()
                .with_short_timeout()
                .client
                .all_published()
                .await,
        );

        // Taken before the query, so that no entry falls between the result and the stream.
        let from = self.check_checkpoint().await;
        let problem = S::load(&self).await.err().map(|error| self.error(&error));

        let from = from.filter(|_| S::IS_LIVE && problem.is_none());
        let live = match (S::IS_LIVE, from) {
            (true, Some(_)) => StreamStatus::Off,
            (true, None) => StreamStatus::Never,
            (false, _) if S::IS_POLLED && problem.is_none() => StreamStatus::Polled,
            (false, _) => StreamStatus::Static,
        };
        self.status.send_modify(|status| {
            status.is_loaded = true;
            status.problem = problem;
            status.live = live;
        });

        let checking = async {
            loop {
                sleep(CHECKPOINT_INTERVAL).await;
                self.watched(true).await;
                self.check_checkpoint().await;
                S::tick(&self).await;
            }
        };
        tokio::join!(self.follow(from), checking, self.read_content(clicks));
    }

    /// Reads content once for each click, and never otherwise.
    async fn read_content(&self, mut clicks: mpsc::Receiver<oneshot::Sender<()>>) {
        let mut click = clicks.recv().await;
        while let Some(done) = click {
            let changes = self.count_changes().await;
            S::read_content(self).await;
            // The browser may have gone.
            let _ = done.send(());

            let unchanged = async {
                loop {
                    sleep(ERASURE_CHECK_INTERVAL).await;
                    if changes.is_none() || self.count_changes().await != changes {
                        return;
                    }
                }
            };
            click = tokio::select! {
                click = clicks.recv() => click,
                _ = timeout(CONTENT_KEPT, unchanged) => {
                    self.update(|screen| screen.set_content(ContentState::NotRead));
                    clicks.recv().await
                }
            };
        }
    }

    /// Counts the tenant's entries of the kind that an erasure has; `None` if no node says.
    async fn count_changes(&self) -> Option<u64> {
        let connection = self.connection().with_short_timeout();
        proofline_views::retention::count_changes(&self.tenant, &connection)
            .await
            .ok()
    }

    async fn check_checkpoint(&self) -> Option<u64> {
        let checked = self
            .connection()
            .with_short_timeout()
            .checked_checkpoint()
            .await
            .map(|checked| checked.checkpoint)
            .map_err(|error| self.error(&error));
        let size = checked.as_ref().ok().map(|checkpoint| checkpoint.size.0);
        self.status
            .send_modify(|status| status.checkpoint = Some(checked));
        size
    }

    async fn watched(&self, is_watched: bool) {
        // The sender lives as long as this task.
        drop(
            self.watchers
                .clone()
                .wait_for(|count| (*count > 0) == is_watched)
                .await,
        );
    }

    /// A node allows few streams per reader, so only a visible page holds one.
    async fn follow(&self, from: Option<u64>) {
        let Some(mut next) = from else { return };
        loop {
            self.watched(true).await;
            let live = tokio::select! {
                            () = self.watched(false) => StreamStatus::Off,
            ended = self.stream(&mut next) => match ended {
                                Ok(()) => StreamStatus::Off,
                                Err(error) => StreamStatus::Broken(self.error(&error)),
                            },
                        };

            let pause = if matches!(live, StreamStatus::Broken(_)) {
                RECONNECT_DELAY
            } else {
                Duration::ZERO
            };
            self.status.send_modify(|status| status.live = live);
            sleep(pause).await;
        }
    }

    async fn stream(&self, next: &mut u64) -> Result<()> {
        let connection = self.connection().with_short_timeout();
        let mut stream = TenantStream::open(&self.tenant, *next, &connection).await?;
        self.status
            .send_modify(|status| status.live = StreamStatus::From(stream.node.clone()));

        while let Some(entries) = stream.next(&connection).await? {
            if !entries.is_empty() {
                S::add(self, &entries).await?;
            }
            *next = stream.next_index;
        }
        *next = stream.next_index;
        Ok(())
    }
}

/// The side of a view that the server holds. Dropping it cancels the loading task.
pub(crate) struct ViewHandle {
    pub(crate) visit: RequestContext,
    pub(crate) status: watch::Receiver<ViewStatus>,
    show: Box<dyn Fn(&RequestContext) -> PageContent + Send + Sync>,
    watchers: watch::Sender<usize>,
    clicks: mpsc::Sender<oneshot::Sender<()>>,
    left: Mutex<Instant>,
    task: AbortHandle,
}

/// A browser that shows a view.
pub(crate) struct ViewSubscriber(pub(crate) Arc<ViewHandle>);

impl ViewHandle {
    pub(crate) fn open<S: Screen>(visit: RequestContext) -> Self {
        let screen = Arc::<Mutex<S>>::default();
        let (status_sender, status) = watch::channel(ViewStatus::default());
        let (watchers, watchers_receiver) = watch::channel(0);
        let view = View {
            visit: visit.clone(),
            screen: Arc::clone(&screen),
            status: status_sender,
            watchers: watchers_receiver,
        };

        let (clicks, clicked) = mpsc::channel(1);
        let task = tokio::spawn(view.run(clicked)).abort_handle();
        let show = Box::new(move |at: &RequestContext| locked(&screen).show(at));

        Self {
            visit,
            status,
            show,
            watchers,
            clicks,
            left: Mutex::new(Instant::now()),
            task,
        }
    }

    /// Reads the page's content, and returns when the page has it or has failed to.
    pub(crate) async fn read_content(&self) -> Result<()> {
        let (done, read) = oneshot::channel();
        self.clicks.send(done).await?;
        Ok(read.await?)
    }

    pub(crate) fn render(&self, at: &RequestContext) -> Html {
        let status = self.status.borrow().clone();
        layout::page(at, &(self.show)(at), &status)
    }

    pub(crate) fn watch(self: &Arc<Self>) -> ViewSubscriber {
        self.watchers.send_modify(|count| *count += 1);
        ViewSubscriber(Arc::clone(self))
    }

    pub(crate) fn unwatched_for(&self) -> Duration {
        if *self.watchers.borrow() > 0 {
            Duration::ZERO
        } else {
            locked(&self.left).elapsed()
        }
    }
}

impl Drop for ViewHandle {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Drop for ViewSubscriber {
    fn drop(&mut self) {
        *locked(&self.0.left) = Instant::now();
        self.0.watchers.send_modify(|count| *count -= 1);
    }
}

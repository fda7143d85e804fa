//! A TCP forwarder on loopback that delays a server's responses.

use std::{io, net::SocketAddr, time::Duration};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep_until},
};

/// Ends with its connections on drop.
pub(crate) struct DelayedLink {
    pub(crate) address: SocketAddr,
    _task: JoinSet<()>,
}

impl DelayedLink {
    pub(crate) async fn open(server: SocketAddr, delay: Duration) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;

        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(forward(client, server, delay));
            }
        });
        Ok(Self {
            address,
            _task: task,
        })
    }
}

async fn forward(mut client: TcpStream, server: SocketAddr, delay: Duration) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;

    let (mut from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = server.split();
    let (sender, mut delayed) = mpsc::unbounded_channel();

    let receiving = async move {
        loop {
            let mut bytes = Vec::with_capacity(16 << 10);
            let is_closed = from_server.read_buf(&mut bytes).await? == 0;
            if is_closed || sender.send((Instant::now() + delay, bytes)).is_err() {
                return Ok(());
            }
        }
    };
    let releasing = async {
        while let Some((due, bytes)) = delayed.recv().await {
            sleep_until(due).await;
            to_client.write_all(&bytes).await?;
        }
        to_client.shutdown().await
    };

    let sending = tokio::io::copy(&mut from_client, &mut to_server);
    tokio::try_join!(sending, receiving, releasing).map(drop)
}

//! One address for the clients of two clusters, as a load balancer would give them.

use std::net::Ipv4Addr;

use anyhow::Result;
use flower_api::ports;
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
};

use crate::flower::Flower;

/// Dropping it closes the port and all connections.
pub struct Relay {
    pub url: String,
    service: watch::Sender<Ipv4Addr>,
    _tasks: JoinSet<()>,
}

impl Relay {
    /// Listens on loopback, and relays to the cluster's Service.
    pub async fn start(flower: &Flower) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let url = format!("http://{}", listener.local_addr()?);
        let (service, current) = watch::channel(flower.service().await?);
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                connections.spawn(relay(client, current.clone()));
            }
        });
        Ok(Self {
            url,
            service,
            _tasks: tasks,
        })
    }

    /// Closes all connections, and relays new ones to this cluster.
    pub async fn switch(&self, flower: &Flower) -> Result<()> {
        self.service.send_replace(flower.service().await?);
        Ok(())
    }
}

async fn relay(mut client: TcpStream, mut service: watch::Receiver<Ipv4Addr>) {
    let address = *service.borrow_and_update();
    let copy = async {
        let mut server = TcpStream::connect((address, ports::CLIENT)).await?;
        client.set_nodelay(true).and(server.set_nodelay(true))?;
        copy_bidirectional(&mut client, &mut server).await
    };
    tokio::select! {
        _ = service.changed() => {}
        _ = copy => {}
    }
}

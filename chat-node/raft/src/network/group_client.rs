//! Implements openraft's network traits, which send a group's RPCs to the same group on a peer.

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use chat_entry::ids::{MemberId, ShardId};
use chat_log::snapshot::SnapshotStore;
use futures::{Stream, StreamExt, stream};
use openraft::{
    AnyError, OptionalSend,
    base::{BoxFuture, BoxStream},
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
    type_config::alias::SnapshotOf,
};

use crate::{
    divergence::{conflict_response, tracker::DivergenceTracker},
    election::heartbeats::HEARTBEAT_INTERVAL,
    network::{
        messages::{Request, Response, decode, encode},
        pacing::{AppendPacer, Urgency},
        peers::{CallError, Peers},
        snapshot_transfer,
    },
    node::threads::Threads,
    storage::state_machine::StoredSnapshot,
    types::{TypeConfig, Vote},
};

/// Maximum number of in-flight append RPCs from one group to one peer.
const MAX_IN_FLIGHT_APPENDS: usize = 64;

/// openraft's network factory for one Raft group. It creates a [`GroupClient`] for each peer.
#[derive(Clone)]
pub struct Network {
    group: u16,
    me: u64,
    peers: Peers,
    store: SnapshotStore,
    threads: Arc<dyn Threads>,
    pacing: AppendPacer,
    divergence: Arc<DivergenceTracker>,
}

impl Network {
    pub(crate) fn new(
        group: u16,
        me: MemberId,
        peers: Peers,
        store: SnapshotStore,
        threads: Arc<dyn Threads>,
        pacing: AppendPacer,
        divergence: Arc<DivergenceTracker>,
    ) -> Self {
        Self { group, me: me.0, peers, store, threads, pacing, divergence }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = GroupClient;

    async fn new_client(&mut self, target: u64, _: &crate::types::PeerNode) -> GroupClient {
        GroupClient {
            group: self.group,
            me: self.me,
            target: MemberId(target),
            peers: self.peers.clone(),
            store: self.store.clone(),
            threads: Arc::clone(&self.threads),
            pacing: self.pacing.clone(),
            divergence: Arc::clone(&self.divergence),
        }
    }
}

/// The RPC client that one Raft group uses to reach one peer.
pub struct GroupClient {
    group: u16,
    me: u64,
    target: MemberId,
    peers: Peers,
    store: SnapshotStore,
    threads: Arc<dyn Threads>,
    pacing: AppendPacer,
    divergence: Arc<DivergenceTracker>,
}

impl GroupClient {
    /// Sends a request to the peer and returns a future for the response. The request is sent immediately,
    /// even if the future is not polled.
    fn call(
        &self,
        request: &Request,
        rpc: RPCTypes,
        timeout: Duration,
    ) -> impl Future<Output = Result<Response, RPCError<TypeConfig>>> + Send + use<> {
        let may_send = !self.divergence.is_in_conflict_with(self.target);
        let answer = may_send.then(|| self.peers.call(self.target, encode(request), timeout));
        let (id, target) = (self.me, self.target.0);
        async move {
            let Some(answer) = answer else { return Ok(conflict_response()) };
            match answer.await {
                Ok(bytes) => decode(&bytes).map_err(|error| network_error(&error.to_string())),
                Err(error) => Err(to_rpc_error(&error, rpc, id, target, timeout)),
            }
        }
    }

    fn append(
        &self,
        (rpc, urgency): (AppendEntriesRequest<TypeConfig>, Urgency),
        timeout: Duration,
    ) -> impl Future<Output = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>> + Send + use<> {
        let (previous, last) = (rpc.prev_log_id, rpc.last_log_id());
        let (request, timeout) = match urgency {
            Urgency::Prompt => (Request::Append(self.group, rpc.into()), timeout),
            // The next heartbeat triggers the flush, and the response is sent with the heartbeat after that.
            Urgency::Lazy => (Request::LazyAppend(self.group, rpc.into()), timeout + 2 * HEARTBEAT_INTERVAL),
        };
        let answer = self.call(&request, RPCTypes::AppendEntries, timeout);
        async move {
            let answer = answer.await?;
            let result = if let Response::Append(answer) = &answer {
                answer.into_append_result(previous, last)
            } else {
                None
            };
            result.ok_or_else(|| unexpected_response_error(&answer))
        }
    }

    async fn request_vote(
        &self,
        request: &Request,
        option: &RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.call(request, RPCTypes::Vote, option.hard_ttl()).await? {
            Response::Vote(answer) => Ok(answer.into()),
            other => Err(unexpected_response_error(&other)),
        }
    }
}

fn to_rpc_error(
    error: &CallError,
    action: RPCTypes,
    id: u64,
    target: u64,
    timeout: Duration,
) -> RPCError<TypeConfig> {
    match error {
        // Raft backs off before it retries an unreachable node.
        CallError::Unreachable(_) | CallError::Refused(_) => Unreachable::new(error).into(),
        CallError::Lost(_) => NetworkError::new(error).into(),
        CallError::TimedOut => Timeout { action, id, target, timeout }.into(),
    }
}

fn network_error(message: &str) -> RPCError<TypeConfig> {
    NetworkError::new(&AnyError::error(message)).into()
}

fn unexpected_response_error(answer: &Response) -> RPCError<TypeConfig> {
    match answer {
        // The group on the other node has not started, or has stopped.
        Response::Failed(what) => Unreachable::new(&AnyError::error(what)).into(),
        other => network_error(&format!("unexpected response: {other:?}")),
    }
}

impl RaftNetworkV2<TypeConfig> for GroupClient {
    type SnapshotData = StoredSnapshot;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        self.append((rpc, Urgency::Prompt), option.hard_ttl()).await
    }

    /// Sends appends in a pipeline, and yields the responses in order.
    ///
    /// The stream ends after the first failure, because later entries would leave a gap in the follower's
    /// log.
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>, RPCError<TypeConfig>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let timeout = option.hard_ttl();
        let client = &*self;
        let answers = client
            .pacing
            .pace(client.target.0, input)
            .map(move |due| client.append(due, timeout))
            .buffered(MAX_IN_FLIGHT_APPENDS);
        let until_failure = stream::unfold(Some(Box::pin(answers)), |answers| async move {
            let mut answers = answers?;
            let result = answers.next().await?;
            let rest = matches!(result, Ok(Ok(_))).then_some(answers);
            Some((result, rest))
        });
        let until_failure: BoxStream<'s, _> = Box::pin(until_failure);
        Box::pin(async move { Ok(until_failure) })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(&Request::Vote(self.group, rpc.into()), &option).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(&Request::PreVote(self.group, rpc.into()), &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, StoredSnapshot>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let StoredSnapshot(index) = snapshot.snapshot;
        let (peers, target, group) = (self.peers.clone(), self.target, self.group);
        let call = move |request: &Request, timeout| {
            let answer = peers.call(target, encode(request), timeout);
            async move {
                let bytes: Bytes = answer.await?;
                Ok(decode::<Response>(&bytes)?)
            }
        };
        let sending = snapshot_transfer::send(&*self.threads, &self.store, ShardId(group), index, vote, call);
        futures::pin_mut!(sending);
        futures::pin_mut!(cancel);
        match futures::future::select(sending, cancel).await {
            futures::future::Either::Left((Ok(vote), _)) => Ok(SnapshotResponse::new(vote)),
            futures::future::Either::Left((Err(reason), _)) => {
                tracing::warn!(group, member = %target, %reason, "cannot send a snapshot");
                Err(Unreachable::new(&io::Error::other(reason.to_string())).into())
            }
            futures::future::Either::Right((closed, _)) => Err(closed.into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = Request::TransferLeader(self.group, rpc.into());
        match self.call(&request, RPCTypes::TransferLeader, option.hard_ttl()).await? {
            Response::TransferLeader(Ok(())) => Ok(Ok(())),
            Response::TransferLeader(Err(reason)) => Err(network_error(&reason)),
            other => Err(unexpected_response_error(&other)),
        }
    }
}

//! Samples of the requests and responses that the nodes of a Raft cluster exchange.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use chat_history::Cutoff;
use chat_log::snapshot::{ChunkRef, SnapshotMeta};
use chat_raft::{
    messages::{
        Announcement, Answer, Directive, Heartbeat, Holding, Holdings, LiveMembers, LogEnd, Refusal, Request,
        Role, SnapshotOffer, SnapshotPiece, Welcome,
    },
    record::log_id,
    types::{Entry, TypeConfig, Vote},
    wire::AppendAnswer,
};
use chat_state::ids::{Incarnation, Index, Lineage, Position, ShardId};
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest, VoteResponse};

use crate::{
    list::List,
    raft::{payloads, peer_node},
};

const CHUNK: ChunkRef = ChunkRef { first: Position(1), last: Position(2), bytes: 3, crc: 4 };
const CUTOFF: Cutoff = Cutoff { position: Position(5), lineage: Lineage(6) };

fn vote() -> Vote {
    Vote::new(5, 6)
}

fn vote_request() -> VoteRequest<TypeConfig> {
    VoteRequest { vote: vote(), last_log_id: Some(log_id(1, 2)), leadership_transfer_from: Some(vote()) }
}

fn requests() -> Vec<Request> {
    let entries = payloads()
        .into_iter()
        .zip(3..)
        .map(|((_, payload), index)| Entry { log_id: log_id(2, index), payload });
    let append = AppendEntriesRequest {
        vote: vote(),
        prev_log_id: Some(log_id(1, 2)),
        entries: entries.collect(),
        leader_commit: Some(log_id(3, 4)),
    };
    let meta =
        SnapshotMeta { shard: ShardId(1), lineage: Lineage(2), index: Index(3), position: Position(4) };
    let offer = SnapshotOffer { meta, place: b"place".to_vec(), chunks: vec![CHUNK], state_bytes: 5 };
    let announcement = Announcement { node: peer_node(), shards: 4, cluster: Some(5), has_log: true };
    vec![
        Request::Append(1, append.clone().into()),
        Request::Vote(1, vote_request().into()),
        Request::PreVote(1, vote_request().into()),
        Request::TransferLeader(1, TransferLeaderRequest::new(vote(), 7, Some(log_id(1, 2))).into()),
        Request::Propose(1, Bytes::from_static(b"proposals")),
        Request::Heartbeat(Heartbeat { incarnation: Incarnation(1) }),
        Request::Leave(Incarnation(1)),
        Request::Announce(announcement),
        Request::RemoveMember(1),
        Request::Committed(1),
        Request::SnapshotOffer(1, offer),
        Request::SnapshotPiece(
            1,
            SnapshotPiece { chunk: Some(CHUNK), offset: 5, bytes: Bytes::from_static(b"piece") },
        ),
        Request::InstallSnapshot(1, vote().into()),
        Request::CanLead(1),
        Request::LogEnds,
        Request::MakeSoleVoter(1),
        Request::Clock,
        Request::Acknowledged,
        Request::Catalog(1),
        Request::ReadChunk(1, CHUNK, 2, 3),
        Request::Holdings {
            is_split: true,
            directives: vec![Directive { shard: 1, version: (2, 3), role: Role::Hold, mark: CUTOFF }],
        },
        Request::ProposeWithHint(1, Bytes::from_static(b"proposals"), vec![2, 3]),
        Request::LazyAppend(1, append.into()),
    ]
}

fn live_members() -> LiveMembers {
    LiveMembers { incarnations: BTreeMap::from([(1, Incarnation(2))]), members: BTreeSet::from([1, 3]) }
}

fn answers() -> Vec<Answer> {
    let welcome = Welcome { cluster: 1, members: vec![(2, peer_node())], live_members: live_members() };
    vec![
        Answer::Append(AppendAnswer::Conflict),
        Answer::Vote(
            VoteResponse { vote: vote(), vote_granted: true, last_log_id: Some(log_id(1, 2)) }.into(),
        ),
        Answer::TransferLeader(Err("no".into())),
        Answer::Appended(Index(1)),
        Answer::Heartbeat(live_members()),
        Answer::Done,
        Answer::Welcome(welcome),
        Answer::Committed(1),
        Answer::MissingChunks(vec![CHUNK]),
        Answer::SnapshotInstalled(vote().into()),
        Answer::NotLeader(Some(1)),
        Answer::Redirect("lounge-1.peers:7000".into()),
        Answer::Refused(Refusal::Removed),
        Answer::Failed("no".into()),
        Answer::LogEnds(vec![LogEnd { term: 1, length: 2 }]),
        Answer::AlreadyDone,
        Answer::HeartbeatDiskFull(live_members()),
        Answer::Clock(1),
        Answer::Acknowledged {
            by_member: vec![LogEnd { term: 1, length: 2 }],
            committed: vec![LogEnd { term: 3, length: 4 }],
            terms: vec![5],
        },
        Answer::Catalog(Some(CHUNK)),
        Answer::ChunkBytes(Bytes::from_static(b"block")),
        Answer::Holdings(Holdings {
            free_bytes: 1,
            shards: vec![Holding {
                cutoff: Cutoff::default(),
                end: CUTOFF,
                bytes: 2,
                follows: (3, 4),
                has_import: true,
            }],
        }),
    ]
}

pub(crate) fn add(list: &mut List) {
    list.variants("peer-request", requests());
    list.variants("peer-answer", answers());
    list.variants("history-role", vec![Role::Keep, Role::Hold, Role::Release]);
    list.variants(
        "peer-refusal",
        vec![Refusal::DiskFull, Refusal::Removed, Refusal::NoSuchMember, Refusal::Other("no".into())],
    );
    list.variants::<AppendAnswer>(
        "raft-append-answer",
        vec![
            AppendAnswer::Success,
            AppendAnswer::PartialSuccess(Some(log_id(1, 2).into())),
            AppendAnswer::Conflict,
            AppendAnswer::HigherVote(vote().into()),
        ],
    );
}

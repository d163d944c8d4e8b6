//! Rebalances clients when some chat nodes have significantly more than the average.
//!
//! A load balancer picks a node only once per connection, and chat connections last for hours, so an
//! imbalance does not correct itself quickly.

use std::time::Duration;

use crate::Saturation;

/// Minimum interval between two rebalancing rounds.
///
/// A round takes up to four seconds. The rest of the interval lets the nodes report their new client counts.
pub const REBALANCE_INTERVAL: Duration = Duration::from_secs(6);

/// Number of clients by which a node may always exceed the average without being rebalanced. Such a small
/// imbalance does not justify reconnects.
const MIN_TOLERATED_SURPLUS: u32 = 8;

/// Target time, in seconds, for a node to disconnect the clients that it does not keep. The room's rate limit may make it
/// take longer.
const SHED_DURATION_SECS: u32 = 4;
/// Minimum number of clients that a node disconnects per second while rebalancing. A lower rate limit in the
/// room's settings takes precedence.
const MIN_SHED_RATE: u32 = 50;

/// The plan for one round of rebalancing, in which the fuller nodes disconnect some of their clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rebalance {
    /// Maximum number of clients that a node keeps in this round. It disconnects the rest.
    pub keep: u32,
    /// How many clients each node disconnects, and at what rate. There is one entry per node, in input order.
    pub moves: Vec<ClientMove>,
}

/// The number of clients that one node disconnects in a rebalancing round, and at what rate. The clients then
/// reconnect through the load balancer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientMove {
    /// Number of clients to disconnect, or 0 if the node has at most [`Rebalance::keep`] clients.
    pub disconnects: u32,
    /// Number of clients to disconnect per second.
    pub per_second: u32,
}

impl Rebalance {
    /// Plans a rebalancing round for nodes with the given client counts, or returns `None` if none is needed.
    ///
    /// `has_new_node` indicates that a node has just started serving. No node disconnects more than
    /// `max_rate` clients per second.
    pub fn plan(clients: &[u32], saturation: Saturation, has_new_node: bool, max_rate: u32) -> Option<Self> {
        let keep = clients_to_keep(clients, saturation, has_new_node)?;
        let counts = clients.iter().map(|clients| clients.saturating_sub(keep));
        let moves = counts
            .map(|disconnects| ClientMove { disconnects, per_second: shed_rate(disconnects, max_rate) });
        Some(Self { keep, moves: moves.collect() })
    }
}

/// Returns how many clients per second a node should disconnect to shed `count` clients. The result is at
/// most `max_rate`.
fn shed_rate(count: u32, max_rate: u32) -> u32 {
    (count / SHED_DURATION_SECS).max(MIN_SHED_RATE).min(max_rate)
}

/// Returns the maximum number of clients that each node should keep, or `None` if no rebalancing is needed.
///
/// `clients` is the current client count of each node. The result is the highest value that brings the
/// fullest node within 10% of the average.
///
/// Only overloaded nodes trigger rebalancing. A disconnected client may reconnect to any node, so filling an
/// underloaded node is expensive. With a hundred nodes, nearly all clients would have to reconnect to fill
/// one new node, which lowers the load of the others by only 1%.
///
/// If some nodes are full while others have capacity, a smaller imbalance triggers rebalancing. The exception
/// is when `has_new_node` is true, because rejected clients may be about to connect to the new node.
fn clients_to_keep(clients: &[u32], saturation: Saturation, has_new_node: bool) -> Option<u32> {
    let nodes = u64::try_from(clients.len()).ok().filter(|nodes| *nodes > 1)?;
    let total: u64 = clients.iter().copied().map(u64::from).sum();
    let average = u32::try_from(total.div_ceil(nodes)).ok()?;
    let fullest = clients.iter().copied().max()?;
    let max_clients_after_round = u64::from(average) + u64::from(average) / 10;
    let needs_rebalancing = match saturation {
        Saturation::NoNodes => fullest > average.saturating_add(tolerated_surplus(average)),
        Saturation::SomeNodes => u64::from(fullest) > max_clients_after_round && !has_new_node,
        // A disconnected client would lose its slot to a waiting client.
        Saturation::WholeRoom => false,
    };
    if !needs_rebalancing {
        return None;
    }
    // Predicts the client count of the fullest node after the load balancer has spread the shed clients
    // evenly.
    let predict_fullest = |keep: u32| {
        let leaving: u64 = clients.iter().map(|clients| u64::from(clients.saturating_sub(keep))).sum();
        u64::from(keep) + leaving.div_ceil(nodes)
    };
    // Binary search for the highest value of `keep` for which the fullest node stays within the maximum.
    let (mut low, mut high) = (0, fullest);
    while high - low > 1 {
        let middle = low + (high - low) / 2;
        if predict_fullest(middle) <= max_clients_after_round { low = middle } else { high = middle }
    }
    Some(low)
}

/// Returns by how many clients a node may exceed the `average` before it is rebalanced.
///
/// The result is the largest of:
///
/// - 20% of the average
/// - `2 * sqrt(average)`, which is two standard deviations under random load balancing
/// - [`MIN_TOLERATED_SURPLUS`]
fn tolerated_surplus(average: u32) -> u32 {
    (average / 5).max(2 * average.isqrt()).max(MIN_TOLERATED_SURPLUS)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keep_without_rejections(clients: &[u32]) -> Option<u32> {
        clients_to_keep(clients, Saturation::NoNodes, false)
    }

    #[test]
    fn a_full_node_sheds_clients_while_other_nodes_have_capacity() {
        let clients = [40, 40, 40, 15, 15];
        assert_eq!(keep_without_rejections(&clients), None);
        let keep = clients_to_keep(&clients, Saturation::SomeNodes, false).unwrap();
        assert!(after_one_round(&clients, keep).iter().all(|clients| *clients <= 33), "{keep}");
        assert_eq!(clients_to_keep(&clients, Saturation::SomeNodes, true), None);
        assert_eq!(clients_to_keep(&[400, 400, 0], Saturation::WholeRoom, false), None);
    }

    /// Returns the client count of each node after the load balancer has spread the shed clients evenly.
    fn after_one_round(clients: &[u32], keep: u32) -> Vec<u32> {
        let kept = clients.iter().map(|clients| *clients.min(&keep));
        let leaving = clients.iter().sum::<u32>() - kept.clone().sum::<u32>();
        kept.map(|kept| kept + leaving / clients.len() as u32).collect()
    }

    #[test]
    fn one_round_relieves_the_fullest_nodes() {
        for (uneven, keep, after) in [
            (&[40, 40, 0, 0][..], 4, &[22, 22, 18, 18][..]),
            (&[60, 60, 40, 0], 16, &[44, 44, 44, 28]),
            (&[1_300, 1_000, 700], 1_000, &[1_100, 1_100, 800]),
            (&[500, 500, 500, 500, 0], 200, &[440, 440, 440, 440, 240]),
        ] {
            assert_eq!(keep_without_rejections(uneven), Some(keep), "{uneven:?}");
            assert_eq!(after_one_round(uneven, keep), after);
            assert_eq!(keep_without_rejections(after), None);
        }
    }

    #[test]
    fn a_new_node_in_a_large_room_triggers_no_rebalancing() {
        let mut clients = vec![5_000; 20];
        clients.push(0);
        assert_eq!(keep_without_rejections(&clients), None);
        // A heavily overloaded node sheds only its own surplus.
        clients[0] = 9_000;
        let keep = keep_without_rejections(&clients).unwrap();
        assert!((5_000..5_500).contains(&keep), "{keep}");
    }

    #[test]
    fn random_imbalance_is_tolerated() {
        for even in [&[16, 0][..], &[40, 30, 20], &[1_150, 850], &[11_500, 8_500], &[7], &[]] {
            assert_eq!(keep_without_rejections(even), None, "{even:?}");
        }
    }
}

//! A thread pool that shares its threads fairly among client addresses.
//!
//! Each address has its own queue, and the queues are served round-robin. An address never occupies all
//! threads of a pool that has several, so its slow jobs do not delay the first job of another address.

use std::{
    collections::{HashMap, VecDeque},
    io,
    net::IpAddr,
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    thread,
};

use chat_session::JobOwner;

/// A handle to a thread pool. The threads stop when the handle is dropped.
pub(crate) struct FairPool<Job> {
    shared: Arc<Shared<Job>>,
}

struct Shared<Job> {
    queues: Mutex<Queues<Job>>,
    changed: Condvar,
}

struct Queues<Job> {
    /// The addresses that have waiting or running jobs. Clients that are exempt from the limits per address
    /// share the key `None`.
    by_address: HashMap<Option<IpAddr>, AddressQueue<Job>>,
    /// The addresses that have waiting jobs, in the order of their turns.
    turns: VecDeque<Option<IpAddr>>,
    max_running_per_address: usize,
    is_closed: bool,
}

struct AddressQueue<Job> {
    waiting: VecDeque<(JobOwner, Job)>,
    running: usize,
}

impl<Job: Send + 'static> FairPool<Job> {
    /// Starts `threads` threads. Each thread calls `init` once, and then `run` for each of its jobs.
    pub(crate) fn start(
        name: &str,
        threads: usize,
        init: impl Fn() + Clone + Send + 'static,
        run: impl Fn(Job) + Clone + Send + 'static,
    ) -> io::Result<Self> {
        let queues = Mutex::new(Queues::new(threads));
        let pool = Self { shared: Arc::new(Shared { queues, changed: Condvar::new() }) };
        for _ in 0..threads {
            let (shared, init, run) = (Arc::clone(&pool.shared), init.clone(), run.clone());
            thread::Builder::new().name(name.into()).spawn(move || {
                init();
                while let Some((address, job)) = shared.wait_for_job() {
                    run(job);
                    shared.lock().finish(address);
                    shared.changed.notify_one();
                }
            })?;
        }
        Ok(pool)
    }

    /// Queues a job. The job is dropped if its owner disconnects before it starts.
    pub(crate) fn submit(&self, owner: JobOwner, job: Job) {
        self.shared.lock().push(owner, job);
        self.shared.changed.notify_one();
    }
}

impl<Job> Drop for FairPool<Job> {
    fn drop(&mut self) {
        self.shared.lock().is_closed = true;
        self.shared.changed.notify_all();
    }
}

impl<Job> Shared<Job> {
    fn lock(&self) -> MutexGuard<'_, Queues<Job>> {
        // Jobs run without the lock, so a panic in a job leaves the queues consistent.
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Blocks until a job may start. Returns `None` once the pool has been dropped.
    fn wait_for_job(&self) -> Option<(Option<IpAddr>, Job)> {
        let mut queues = self.lock();
        while !queues.is_closed {
            if let Some(next) = queues.start_next() {
                return Some(next);
            }
            queues = self.changed.wait(queues).unwrap_or_else(PoisonError::into_inner);
        }
        None
    }
}

impl<Job> Queues<Job> {
    fn new(threads: usize) -> Self {
        Self {
            by_address: HashMap::new(),
            turns: VecDeque::new(),
            max_running_per_address: (threads - 1).max(1),
            is_closed: false,
        }
    }

    fn push(&mut self, owner: JobOwner, job: Job) {
        let new_queue = || AddressQueue { waiting: VecDeque::new(), running: 0 };
        let queue = self.by_address.entry(owner.address).or_insert_with(new_queue);
        if queue.waiting.is_empty() {
            self.turns.push_back(owner.address);
        }
        // Drop abandoned jobs before the queue grows, so that its size is bounded by the open connections.
        if queue.waiting.len() == queue.waiting.capacity() {
            queue.waiting.retain(|(owner, _)| !owner.is_gone());
        }
        queue.waiting.push_back((owner, job));
    }

    /// Removes and returns the next job that may start. The caller must call [`Self::finish`] after running
    /// the job.
    fn start_next(&mut self) -> Option<(Option<IpAddr>, Job)> {
        loop {
            let may_start = |address: &Option<IpAddr>| {
                address.is_none() || self.by_address[address].running < self.max_running_per_address
            };
            let turn = self.turns.iter().position(may_start)?;
            let address = self.turns.remove(turn)?;
            let queue = self.by_address.get_mut(&address)?;
            let (owner, job) = queue.waiting.pop_front()?;
            if !queue.waiting.is_empty() {
                self.turns.push_back(address);
            }
            queue.running += 1;
            if !owner.is_gone() {
                return Some((address, job));
            }
            self.finish(address);
        }
    }

    fn finish(&mut self, address: Option<IpAddr>) {
        let Some(queue) = self.by_address.get_mut(&address) else { return };
        queue.running -= 1;
        if queue.running == 0 && queue.waiting.is_empty() {
            self.by_address.remove(&address);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc, time::Duration};

    use super::*;

    fn owner(host: u8, connection: &Arc<()>) -> JobOwner {
        JobOwner { address: Some(IpAddr::from([192, 0, 2, host])), connection: Arc::downgrade(connection) }
    }

    fn run_all(queues: &mut Queues<u32>) -> Vec<u32> {
        let mut order = Vec::new();
        while let Some((address, job)) = queues.start_next() {
            order.push(job);
            queues.finish(address);
        }
        order
    }

    #[test]
    fn addresses_take_turns() {
        let (mut queues, connection) = (Queues::new(1), Arc::new(()));
        for (host, job) in [(1, 10), (1, 11), (1, 12), (2, 20), (2, 21), (3, 30)] {
            queues.push(owner(host, &connection), job);
        }
        assert_eq!(run_all(&mut queues), [10, 20, 30, 11, 21, 12]);
        assert!(queues.by_address.is_empty());
    }

    #[test]
    fn jobs_of_disconnected_clients_neither_run_nor_accumulate() {
        let (mut queues, connection) = (Queues::new(1), Arc::new(()));
        queues.push(owner(1, &connection), 0);
        for job in 1..10_000 {
            queues.push(owner(1, &Arc::new(())), job);
        }
        assert!(queues.by_address.values().all(|queue| queue.waiting.len() < 100));
        assert_eq!(run_all(&mut queues), [0]);
        assert!(queues.by_address.is_empty());
    }

    #[test]
    fn slow_jobs_of_one_address_leave_a_thread_for_others() {
        type Job = Box<dyn FnOnce() + Send>;
        let pool = FairPool::start("test", 2, || {}, |job: Job| job()).expect("threads");
        let (connection, gate) = (Arc::new(()), Arc::new(Mutex::new(())));
        let (done, finished) = mpsc::channel();
        let closed_gate = gate.lock().expect("unlocked");
        for host in [1; 128].into_iter().chain([2]) {
            let (gate, done) = (Arc::clone(&gate), done.clone());
            let job = move || {
                if host == 1 {
                    drop(gate.lock());
                }
                done.send(host).expect("the test is waiting");
            };
            pool.submit(owner(host, &connection), Box::new(job));
        }
        let next = || finished.recv_timeout(Duration::from_secs(20));
        assert_eq!(next(), Ok(2));
        drop(closed_gate);
        assert!((0..128).all(|_| next() == Ok(1)));
    }
}

//! The node's handle to a job's process.
//!
//! The handle has no task of its own. [`JobProcess::next`] sends the order, reads events and checks
//! the limits in one loop, and keeps all progress in the handle, so that a caller may cancel it.

use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe;
use tokio::time::Instant;
use verdict_config::Code;
use verdict_engines::ModelFiles;

use crate::error::{JobError, Resource};
use crate::frames::{self, Message, Tag};
use crate::memory;
use crate::order::{Event, Limits, Order};

/// Size of one read from the pipe in bytes.
const READ_BYTES: usize = 64 << 10;
/// The interval at which the handle looks for the exit status of a process that is ending.
const EXIT_INTERVAL: Duration = Duration::from_millis(10);

/// A running job. Dropping it kills the process.
pub struct JobProcess {
    child: ChildGuard,
    limits: Limits,
    started: Instant,
    next_check: Instant,
    sender: OrderSender,
    receiver: pipe::Receiver,
    /// Whether the process may still write.
    is_open: bool,
    /// Bytes that are no complete frame yet.
    received: Vec<u8>,
    model: ModelFiles,
    model_bytes: u64,
    /// The error of all further calls, once the job has ended.
    ending: Option<JobError>,
}

impl JobProcess {
    /// Starts a program that calls [`crate::run_worker`], without the node's environment. The order
    /// travels while the caller awaits [`Self::next`].
    ///
    /// # Errors
    /// [`JobError::Failed`] if the program cannot be started.
    pub async fn start(program: &Path, arguments: &[&str], order: Order) -> Result<Self, JobError> {
        Self::spawn(program, arguments, order).map_err(|error| {
            JobError::internal(format!("{} cannot be started: {error}", program.display()))
        })
    }

    fn spawn(program: &Path, arguments: &[&str], order: Order) -> io::Result<Self> {
        let ((sender, stdin), (stdout, receiver)) = (pipe::pipe()?, pipe::pipe()?);
        let child = Command::new(program)
            .args(arguments)
            .env_clear()
            // All libraries that compute in parallel use the global pool of rayon.
            .env("RAYON_NUM_THREADS", order.limits.threads.max(1).to_string())
            .stdin(stdin.into_blocking_fd()?)
            .stdout(stdout.into_blocking_fd()?)
            // The text of a panic may contain a row.
            .stderr(Stdio::null())
            // Ctrl-C in a terminal must reach the node alone, which then ends its jobs.
            .process_group(0)
            .spawn()?;
        let started = Instant::now();
        Ok(Self {
            child: ChildGuard { id: child.id(), child: Some(child) },
            limits: order.limits,
            started,
            next_check: started,
            sender: OrderSender {
                pipe: sender,
                frames: Box::new(frames::encode_order(order)),
                unsent: Vec::new(),
                is_done: false,
            },
            receiver,
            is_open: true,
            received: Vec::new(),
            model: ModelFiles::new(),
            model_bytes: 0,
            ending: None,
        })
    }

    /// Returns the id of the process.
    #[must_use]
    pub const fn id(&self) -> u32 {
        self.child.id
    }

    /// Waits for the next event. It is cancel-safe. The process waits while its pipe is full, so the
    /// caller calls this until [`Event::Finished`] or an error. Both end the process.
    ///
    /// # Errors
    /// The reason why the job ended without a result; [`Code::JobState`] after a result.
    pub async fn next(&mut self) -> Result<Event, JobError> {
        if let Some(ending) = &self.ending {
            return Err(ending.clone());
        }
        let event = self.receive().await;
        self.ending = match &event {
            Ok(Event::Finished(_)) => {
                let detail = "the job has finished".to_owned();
                Some(JobError::Failed { code: Code::JobState, detail })
            }
            Ok(_) => None,
            Err(error) => Some(error.clone()),
        };
        if self.ending.is_some() {
            self.child.kill();
        }
        event
    }

    async fn receive(&mut self) -> Result<Event, JobError> {
        loop {
            while let Some((tag, payload)) = frames::take(&mut self.received).map_err(broken)? {
                if let Some(event) = self.accept(tag, &payload)? {
                    return Ok(event);
                }
            }
            if Instant::now() >= self.next_check {
                self.check()?;
            }
            self.received.reserve(READ_BYTES);
            tokio::select! {
                sent = self.sender.send_some(), if !self.sender.is_done => sent.map_err(broken)?,
                read = self.receiver.read_buf(&mut self.received), if self.is_open => {
                    if read.map_err(broken)? == 0 {
                        (self.is_open, self.next_check) = (false, Instant::now());
                    }
                }
                () = tokio::time::sleep_until(self.next_check) => {}
            }
        }
    }

    /// Checks the limits from outside, because a starved or stopped process cannot do that.
    fn check(&mut self) -> Result<(), JobError> {
        if !self.is_open
            && let Some(child) = &mut self.child.child
            && let Some(status) = child.try_wait().map_err(broken)?
        {
            return Err(JobError::from_exit(status, &self.limits));
        }
        if self.started.elapsed() >= self.limits.time {
            return Err(Resource::Time.error(&self.limits));
        }
        if memory::used_bytes(self.id()).is_some_and(|used| used > self.limits.memory_bytes()) {
            return Err(Resource::Memory.error(&self.limits));
        }
        let interval = if self.is_open { memory::CHECK_INTERVAL } else { EXIT_INTERVAL };
        self.next_check = Instant::now() + interval;
        Ok(())
    }

    fn accept(&mut self, tag: Tag, payload: &[u8]) -> Result<Option<Event>, JobError> {
        match tag {
            Tag::File => {
                // The node holds the model, so the job's limit bounds it here too.
                self.model_bytes += payload.len() as u64;
                if self.model_bytes > self.limits.memory_bytes() {
                    return Err(Resource::Memory.error(&self.limits));
                }
                frames::append_file(&mut self.model, payload).map_err(broken)?;
                Ok(None)
            }
            Tag::Json => match serde_json::from_slice(payload).map_err(broken)? {
                Message::Event(Event::Finished(mut output)) => {
                    output.model = output.model.map(|_| std::mem::take(&mut self.model));
                    Ok(Some(Event::Finished(output)))
                }
                Message::Event(event) => Ok(Some(event)),
                Message::Failed { code, detail } => {
                    let code = Code::from_text(&code).unwrap_or(Code::Internal);
                    Err(JobError::Failed { code, detail })
                }
            },
            Tag::Version | Tag::Rows | Tag::End => Err(broken("it sent a part of an order")),
        }
    }
}

impl std::fmt::Debug for JobProcess {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "JobProcess({})", self.id())
    }
}

fn broken(reason: impl std::fmt::Display) -> JobError {
    JobError::internal(format!("the connection to the job's process failed: {reason}"))
}

/// The part of the order that is still to be sent. The pipe stays open afterwards: its end shows
/// the process that the node is gone.
struct OrderSender {
    pipe: pipe::Sender,
    frames: Box<dyn Iterator<Item = io::Result<Vec<u8>>> + Send + Sync>,
    unsent: Vec<u8>,
    is_done: bool,
}

impl OrderSender {
    /// Writes once. It is cancel-safe.
    async fn send_some(&mut self) -> io::Result<()> {
        if self.unsent.is_empty() {
            // Requests share this thread, and a fast reader would never make the write wait.
            tokio::task::yield_now().await;
            let Some(frame) = self.frames.next() else {
                (self.frames, self.is_done) = (Box::new(std::iter::empty()), true);
                return Ok(());
            };
            self.unsent = frame?;
        }
        match self.pipe.write(&self.unsent).await {
            Ok(written) => drop(self.unsent.drain(..written)),
            // The process has ended. Its last message or its exit status has the reason.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => self.is_done = true,
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// A process that does not outlive its owner.
struct ChildGuard {
    id: u32,
    child: Option<Child>,
}

impl ChildGuard {
    fn kill(&mut self) {
        let Some(mut child) = self.child.take() else { return };
        // This fails only if the process has ended.
        drop(child.kill());
        if matches!(child.try_wait(), Ok(None)) {
            // The process runs no more code, but at its priority the exit can take long. A thread
            // waits for it, so that no request does. Without a thread a zombie remains.
            let reaper = std::thread::Builder::new().name("verdict-job-exit".to_owned());
            drop(reaper.spawn(move || child.wait()));
        }
    }
}

impl Drop for ChildGuard {
    fn drop(&mut self) {
        self.kill();
    }
}

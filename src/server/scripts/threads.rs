//! The threads that run scripts. Each has an interpreter, begins when it is first needed, and ends
//! with the server.

use std::sync::{Arc, mpsc};
use std::thread;

use netdb_lua::{Interpreter, STACK_BYTES};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};

use crate::failure::Failure;

/// Most scripts that run at once; others wait in the order of their arrival. Enough that a few long
/// scripts stop nobody, and few because each has its share of the memory.
pub(super) const THREADS_MAX: usize = 8;

type ScriptJob = Box<dyn FnOnce(&mut Interpreter) + Send>;

#[derive(Debug)]
pub struct ScriptThreads {
    free: Arc<Semaphore>,
    /// The thread that worked last is used first: it has the scripts compiled.
    idle: Mutex<Vec<mpsc::SyncSender<ScriptJob>>>,
}

impl Default for ScriptThreads {
    fn default() -> Self {
        Self {
            free: Arc::new(Semaphore::new(THREADS_MAX)),
            idle: Mutex::default(),
        }
    }
}

impl ScriptThreads {
    /// Waits for a thread and gives it the work. The channel closes if the work panics.
    pub async fn begin<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut Interpreter) -> T + Send + 'static,
    ) -> Result<oneshot::Receiver<T>, Failure> {
        let permit = Arc::clone(&self.free)
            .acquire_owned()
            .await
            .map_err(Failure::err)?;
        let idle = self.idle.lock().pop();
        let thread = idle.map_or_else(spawn, Ok)?;
        let (done, result) = oneshot::channel();
        let (threads, same) = (Arc::clone(self), thread.clone());
        let job = move |interpreter: &mut Interpreter| {
            let result = work(interpreter);
            threads.idle.lock().push(same);
            drop(permit);
            // Nobody waits for a script that was killed.
            let _ = done.send(result);
        };
        thread.try_send(Box::new(job)).map_err(Failure::err)?;
        Ok(result)
    }
}

fn spawn() -> Result<mpsc::SyncSender<ScriptJob>, Failure> {
    let (sender, jobs) = mpsc::sync_channel::<ScriptJob>(1);
    let thread = thread::Builder::new()
        .name("script".to_owned())
        .stack_size(STACK_BYTES);
    let begun = thread.spawn(move || {
        let mut interpreter = Interpreter::default();
        for job in jobs {
            job(&mut interpreter);
        }
    });
    begun.map_err(|error| Failure::err(format!("no thread for the script: {error}")))?;
    Ok(sender)
}

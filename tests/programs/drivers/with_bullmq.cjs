// BullMQ. Each producer follows the stream of events: it must hear there that each of its jobs was
// added, and waits for the completion of some.

const assert = require('node:assert')
const { Queue, QueueEvents, Worker } = require('bullmq')
const driver = require('./driver.cjs')

const { isWorker, logFailure, main, padding, perform, queueName, redis: connection, result } = driver

// Few enough that producers stay ahead of the workers.
const AWAITED_EVERY = 10

const logged = (emitter) => emitter.on('error', console.error)
const queue = logged(new Queue(queueName, { connection }))
const events = isWorker ? null : logged(new QueueEvents(queueName, { connection, lastEventId: '0' }))
const heard = (event) => new Promise((resolve) => events.once(event, resolve))

async function ask(job, delay) {
    const jobId = `job${job}`
    const [added, completed] = [heard(`added:${jobId}`), heard(`completed:${jobId}`)]
    await queue.add('job', { job, padding }, { jobId, delay: delay * 1000 })
    await added
    if (job % AWAITED_EVERY === 1) assert((await completed).returnvalue === `${job}${result}`)
}

async function run({ data }) {
    assert(data.padding === padding)
    await perform(data.job)
    return data.job % AWAITED_EVERY === 1 ? `${data.job}${result}` : null
}

function work() {
    const retries = driver.retrying((ms) => ({ lockDuration: ms, stalledInterval: ms / 2 }))
    const worker = logged(new Worker(queueName, run, { connection, ...retries }))
    worker.on('failed', logFailure).on('stalled', logFailure)
}

main(ask, work)

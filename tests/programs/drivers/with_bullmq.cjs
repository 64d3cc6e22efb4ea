// BullMQ. Each producer follows the stream of events: it must hear there that each of its jobs was
// added, and waits for the completion of some.

const assert = require('node:assert')
const { Queue, QueueEvents, Worker } = require('bullmq')
const { isWorker, main, padding, perform, redis: connection, result, retryMs } = require('./driver.cjs')

// Few enough that producers stay ahead of the workers.
const AWAITED_EVERY = 10

const logged = (emitter) => emitter.on('error', console.error)
const queue = logged(new Queue('jobs', { connection }))
const events = isWorker ? null : logged(new QueueEvents('jobs', { connection, lastEventId: '0' }))
const heard = (event) => new Promise((resolve) => events.once(event, resolve))

async function ask(job, delay) {
    const jobId = `job${job}`
    const [added, completed] = [heard(`added:${jobId}`), heard(`completed:${jobId}`)]
    // A job fails if the report of its completion gets TIMEOUT, so it needs a second attempt.
    await queue.add('job', { job, padding }, { jobId, attempts: 2, delay: delay * 1000 })
    await added
    if (job % AWAITED_EVERY === 1) assert((await completed).returnvalue === `${job}${result}`)
}

async function run({ data }) {
    assert(data.padding === padding)
    await perform(data.job)
    return data.job % AWAITED_EVERY === 1 ? `${data.job}${result}` : null
}

const settings = { connection, lockDuration: retryMs, stalledInterval: retryMs / 2 }
main(ask, () => logged(new Worker('jobs', run, settings)))

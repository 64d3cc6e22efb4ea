// Resque's port to Node.js, with schedulers that elect a leader in the store.

const { Queue, Scheduler, Worker } = require('node-resque')
const { logFailure, main, perform, redis } = require('./driver.cjs')

const connection = { host: redis.host, port: redis.port, database: redis.db }
const jobs = { perform: { perform } }
const queue = new Queue({ connection }, jobs).on('error', console.error)

function ask(job, delay) {
    // It rounds times to seconds, and its scheduler races with pushes for the current second.
    if (delay) return queue.enqueueIn((delay + 1) * 1000, 'jobs', 'perform', [job])
    return queue.enqueue('jobs', 'perform', [job])
}

async function work() {
    const worker = new Worker({ connection, queues: ['jobs'], timeout: 50 }, jobs)
    worker.on('failure', logFailure)
    for (const part of [worker, new Scheduler({ connection, timeout: 200 }, jobs)]) {
        await part.on('error', console.error).connect()
        part.start()
    }
}

queue.connect().then(() => main(ask, work))

// Bee-Queue with delayed jobs and its check for stalled ones.

const Queue = require('bee-queue')
const { isWorker, logFailure, main, perform, queueName, redis, retrying } = require('./driver.cjs')

const retries = retrying((ms) => ({ stallInterval: ms }))
const queue = new Queue(queueName, { redis, isWorker, activateDelayedJobs: isWorker, ...retries })
queue.on('error', console.error).on('failed', logFailure).on('stalled', logFailure)

function ask(job, delay) {
    const created = queue.createJob({ job })
    return (delay ? created.delayUntil(Date.now() + delay * 1000) : created).save()
}

function work() {
    queue.process(({ data }) => perform(data.job))
    queue.checkStalledJobs(queue.settings.stallInterval / 4, (error) => error && console.error(error))
}

main(ask, work)

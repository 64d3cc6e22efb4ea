// Bee-Queue with delayed jobs and its check for stalled ones.

const Queue = require('bee-queue')
const { isWorker, main, perform, redis, retryMs } = require('./driver.cjs')

const settings = { redis, isWorker, activateDelayedJobs: isWorker, stallInterval: retryMs }
const queue = new Queue('jobs', settings).on('error', console.error)

function ask(job, delay) {
    const created = queue.createJob({ job })
    return (delay ? created.delayUntil(Date.now() + delay * 1000) : created).save()
}

function work() {
    queue.process(({ data }) => perform(data.job))
    queue.checkStalledJobs(retryMs / 4, (error) => error && console.error(error))
}

main(ask, work)

// Bull, which numbers its jobs with a counter and pops plainly what its scripts push.

const Queue = require('bull')
const { logFailure, main, perform, queueName, redis, retrying } = require('./driver.cjs')

const settings = retrying((ms) => ({ lockDuration: ms, stalledInterval: ms / 2 }))
const queue = new Queue(queueName, { redis, settings })
queue.on('error', console.error).on('failed', logFailure).on('stalled', logFailure)

main(
    (job, delay) => queue.add({ job }, { delay: delay * 1000 }),
    () => queue.process(({ data }) => perform(data.job)),
)

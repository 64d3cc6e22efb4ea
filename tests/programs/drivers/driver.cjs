// What the drivers in JavaScript share. ../trial.py says what a driver is.

const { once } = require('node:events')
const { connect } = require('node:net')
const { createInterface } = require('node:readline')

const { env } = process
exports.redis = { host: '127.0.0.1', port: Number(env.TRIAL_PORT), db: Number(env.TRIAL_DATABASE) }
exports.queueName = env.TRIAL_QUEUE
// The settings that take back a silent worker's jobs after so many ms, unless defaults are wanted.
exports.retrying = (settings) => (env.TRIAL_RETRY_SECONDS ? settings(env.TRIAL_RETRY_SECONDS * 1000) : {})
exports.logFailure = (...about) => console.error('a job has failed or stalled:', ...about)
exports.padding = 'x'.repeat(env.TRIAL_JOB_BYTES)
exports.result = 'x'.repeat(env.TRIAL_RESULT_BYTES)
exports.isWorker = process.argv[2] === 'work'

exports.perform = async (job) => {
    const witness = connect(Number(env.TRIAL_WITNESS), '127.0.0.1')
    witness.write(`${env.TRIAL_NODE} ${job}\n`)
    await once(witness.resume(), 'end')
}

exports.main = async (ask, work) => {
    if (exports.isWorker) return work()
    for await (const line of createInterface({ input: process.stdin })) {
        try {
            console.log((await ask(...line.split(' ').map(Number))) === false ? 'no' : 'yes')
        } catch (error) {
            console.error(error)
            console.log('error')
        }
    }
}

// The default pool of node-redis, which takes its connections in turn. So behind one address, each
// command of a user may reach another node than the one before.

const { isDeepStrictEqual } = require('node:util')
const { createClientPool } = require('redis')
const { main, redis } = require('./driver.cjs')

const HOUR = 3600
const RELEASE = "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0"

const pool = createClientPool({ url: `redis://${redis.host}:${redis.port}/${redis.db}` })
pool.on('error', console.error)

class WrongReply extends Error {}

// `right` has one reply for each order in which Redis could run the commands.
function expect(step, reply, ...right) {
    if (!right.some((one) => isDeepStrictEqual(reply, one))) {
        throw new WrongReply(`wrong reply to ${step}: ${JSON.stringify(reply)}`)
    }
}

const together = (...commands) => Promise.all(commands)
const forAnHour = { expiration: { type: 'EX', value: HOUR } }
const hoursLeft = async (key) => Math.round((await pool.ttl(key)) / HOUR)

async function session(key) {
    expect('SET', await pool.set(key, 'guest', forAnHour), 'OK')
    expect('GET after SET', await pool.get(key), 'guest')
    expect('SET', await pool.set(key, 'member', forAnHour), 'OK')
    expect('EXPIRE after SET', await pool.expire(key, 2 * HOUR), 1)
    expect('TTL after EXPIRE', await hoursLeft(key), 2)
    expect('GET after EXPIRE', await pool.get(key), 'member')
    // One tab logs out while another refreshes the session.
    expect('DEL beside EXPIRE', await together(pool.del(key), pool.expire(key, HOUR)), [1, 0], [1, 1])
    expect('GET after DEL beside EXPIRE', await pool.get(key), null)
}

async function sessionInHash(key) {
    expect('HSET', await pool.hSet(key, { name: 'ada', notice: 'welcome' }), 2)
    expect('EXPIRE after HSET', await pool.expire(key, HOUR), 1)
    expect('HDEL after HSET', await pool.hDel(key, 'notice'), 1)
    expect('HGETALL after HDEL', { ...(await pool.hGetAll(key)) }, { name: 'ada' })
    expect('TTL after EXPIRE', await hoursLeft(key), 1)
    expect('DEL after HSET', await pool.del(key), 1)
}

async function lock(key) {
    const take = (token) => pool.set(key, token, { ...forAnHour, condition: 'NX' })
    const release = (token) => pool.eval(RELEASE, { keys: [key], arguments: [token] })
    const taken = await together(take('a'), take('b'))
    expect('two SET NX', taken, ['OK', null], [null, 'OK'])
    expect('GET after SET NX', await pool.get(key), taken[0] ? 'a' : 'b')
    expect('DEL after SET NX', await pool.del(key), 1)
    expect('SET NX after DEL', await take('c'), 'OK')
    expect('two scripts that release', await together(release('a'), release('c')), [0, 1])
}

async function rateLimit(key) {
    expect('INCR', await pool.incr(key), 1)
    expect('EXPIRE after INCR', await pool.expire(key, HOUR), 1)
    expect('two INCR', await together(pool.incr(key), pool.incr(key)), [2, 3], [3, 2])
    expect('TTL after INCR', await hoursLeft(key), 1)
    // The limit is reset while a hit is counted.
    const replies = await together(pool.del(key), pool.incr(key))
    expect('DEL beside INCR', replies, [1, 1], [1, 4])
    const isCounted = replies[1] === 1
    expect('GET after DEL beside INCR', await pool.get(key), isCounted ? '1' : null)
    expect('DEL after INCR', await pool.del(key), Number(isCounted))
}

async function oneTimeCode(key) {
    expect('SET', await pool.set(key, 'secret', forAnHour), 'OK')
    expect('two DEL', await together(pool.del(key), pool.del(key)), [1, 0], [0, 1])
    const use = () => pool.sAdd('used', key)
    const forget = () => pool.sRem('used', key)
    expect('two SADD', await together(use(), use()), [1, 0], [0, 1])
    expect('two SREM', await together(forget(), forget()), [1, 0], [0, 1])
    expect('SISMEMBER after SREM', await pool.sIsMember('used', key), 0)
}

// Each story ends with its key deleted. The next visit looks whether one has come back.
let deleted = []

async function staysDeleted(key) {
    expect('EXISTS of a deleted key', await pool.exists(key), 0)
}

async function isRight(story) {
    try {
        await story
        return true
    } catch (error) {
        if (!(error instanceof WrongReply)) throw error
        console.error(error.message)
        return false
    }
}

async function visit(user) {
    const stories = [session, sessionInHash, lock, rateLimit, oneTimeCode]
    const keys = stories.map(({ name }) => `${name}:${user}`)
    const running = [...stories.map((story, at) => story(keys[at])), ...deleted.map(staysDeleted)]
    const verdicts = await Promise.all(running.map(isRight))
    deleted = keys.filter((_, at) => verdicts[at])
    return !verdicts.includes(false)
}

pool.connect().then(() => main(visit))

// Socket.IO on its adapter for pub/sub. `fetchSockets` waits for as many servers as PUBSUB NUMSUB
// counts. Each worker is a server with one guest.

const { createServer } = require('node:http')
const { createAdapter } = require('@socket.io/redis-adapter')
const Redis = require('ioredis')
const { Server } = require('socket.io')
const { io: visit } = require('socket.io-client')
const { main, redis } = require('./driver.cjs')

const connect = () => new Redis(redis).on('error', console.error)
const http = createServer()
const subscriber = connect()
const io = new Server(http, { adapter: createAdapter(connect(), subscriber) })
// The adapter does not wait for its subscriptions, and would miss the answers to an earlier request.
const subscribed = subscriber.ping()

const come = () => visit(`ws://127.0.0.1:${http.address().port}`, { transports: ['websocket'] })

main(
    async (expected) => (await subscribed.then(() => io.fetchSockets())).length === expected,
    () => http.listen(0, '127.0.0.1', come),
)

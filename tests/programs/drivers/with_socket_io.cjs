// A chat: Socket.IO servers that share their messages through a stream. Each worker is a server
// with one guest, and each producer a server that speaks to all guests.

const { createServer } = require('node:http')
const { createAdapter } = require('@socket.io/redis-streams-adapter')
const Redis = require('ioredis')
const { Server } = require('socket.io')
const { io: visit } = require('socket.io-client')
const { main, perform, redis } = require('./driver.cjs')

const client = new Redis(redis).on('error', console.error)
const http = createServer()
const io = new Server(http, { adapter: createAdapter(client) })

// `emit` does not tell whether the store has acknowledged the message.
let stored
const xadd = client.xadd.bind(client)
client.xadd = (...words) => (stored = xadd(...words))

function ask(message) {
    io.emit('said', message)
    return stored
}

function listen() {
    let heard = Promise.resolve()
    visit(`ws://127.0.0.1:${http.address().port}`, { transports: ['websocket'] })
        .on('said', (message) => (heard = heard.then(() => perform(message))))
}

main(ask, () => http.listen(0, '127.0.0.1', listen))

# What the drivers in Ruby share. ../trial.py says what a driver is.

require "socket"

module Driver
  URL = "redis://127.0.0.1:#{ENV.fetch("TRIAL_PORT")}/#{ENV.fetch("TRIAL_DATABASE")}"
  PADDING = "x" * ENV.fetch("TRIAL_JOB_BYTES").to_i

  def self.perform(job)
    TCPSocket.open("127.0.0.1", ENV.fetch("TRIAL_WITNESS")) do |witness|
      witness.puts "#{ENV.fetch("TRIAL_NODE")} #{job}"
      witness.read
    end
  end

  def self.main(ask:, work:)
    # Libraries log to standard output, which is for the answers.
    answers = $stdout.dup
    $stdout.reopen($stderr)
    answers.sync = $stdout.sync = true
    return work.call if ARGV.first == "work"

    $stdin.each_line do |line|
      ask.call(*line.split.map(&:to_i))
      answers.puts "yes"
    rescue => error
      warn error.full_message
      answers.puts "error"
    end
  end
end

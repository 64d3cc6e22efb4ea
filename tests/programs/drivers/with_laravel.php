<?php
// Laravel's queue and the worker of `artisan queue:work`. ../trial.py says what a driver is.

use Illuminate\Contracts\Debug\ExceptionHandler;
use Illuminate\Events\Dispatcher;
use Illuminate\Queue\{Capsule\Manager, Worker, WorkerOptions};
use Illuminate\Redis\RedisManager;

foreach (['Queue', 'Redis', 'Events'] as $part) {
    require_once "Illuminate/$part/autoload.php";
}

define('QUEUE', getenv('TRIAL_QUEUE'));
define('RETRY_SECONDS', (int) getenv('TRIAL_RETRY_SECONDS'));
define('PADDING', str_repeat('x', (int) getenv('TRIAL_JOB_BYTES')));

class Job
{
    public function fire($job, $data)
    {
        [$number, $padding] = $data;
        $padding === PADDING or throw new RuntimeException('the job is not whole');
        $witness = fsockopen('127.0.0.1', (int) getenv('TRIAL_WITNESS'));
        fwrite($witness, getenv('TRIAL_NODE') . " $number\n");
        stream_get_contents($witness);
        $job->delete();
    }
}

class LogErrors implements ExceptionHandler
{
    public function report(Throwable $error) { fwrite(STDERR, "$error\n"); }
    public function shouldReport(Throwable $error) { return true; }
    public function render($request, Throwable $error) { $this->report($error); }
    public function renderForConsole($output, Throwable $error) { $this->report($error); }
}

$queue = new Manager();
$app = $queue->getContainer();
$app->instance('redis', new RedisManager($app, 'phpredis', ['default' => [
    'host' => '127.0.0.1',
    'port' => (int) getenv('TRIAL_PORT'),
    'database' => (int) getenv('TRIAL_DATABASE'),
]]));
$queue->addConnection([
    'driver' => 'redis',
    'queue' => QUEUE,
    'block_for' => 1,
] + (RETRY_SECONDS ? ['retry_after' => RETRY_SECONDS] : []));
$errors = new LogErrors();

if ($argv[1] === 'work') {
    $worker = new Worker($queue->getQueueManager(), new Dispatcher($app), $errors, fn () => false);
    // By default a job that is taken back from a crashed worker fails.
    $tries = RETRY_SECONDS ? ['maxTries' => 0] : [];
    exit($worker->daemon('default', QUEUE, new WorkerOptions(...$tries, sleep: 0)));
}
while ([$job, $delay] = fscanf(STDIN, '%d %d')) {
    try {
        $jobs = $queue->getConnection();
        $data = [$job, PADDING];
        $delay ? $jobs->later($delay, Job::class, $data) : $jobs->push(Job::class, $data);
        // phpredis does not throw for most errors of the server, and Laravel does not look.
        $client = $app['redis']->client();
        if ($refusal = $client->getLastError()) {
            $client->clearLastError();
            throw new RuntimeException($refusal);
        }
        echo "yes\n";
    } catch (Throwable $error) {
        $errors->report($error);
        echo "error\n";
    }
}

<?php
// Uses Symfony's transport, which speaks the query protocol in Debian's version, and prints what it saw as JSON.
require_once 'Symfony/Component/HttpClient/autoload.php';
require_once 'Symfony/Component/Messenger/Bridge/AmazonSqs/autoload.php';

use Symfony\Component\Messenger\Bridge\AmazonSqs\Transport\AmazonSqsFifoStamp;
use Symfony\Component\Messenger\Bridge\AmazonSqs\Transport\AmazonSqsTransportFactory;
use Symfony\Component\Messenger\Envelope;
use Symfony\Component\Messenger\Stamp\DelayStamp;
use Symfony\Component\Messenger\Transport\Serialization\SerializerInterface;

/** Unlike the default serializer, it leaves the text as it is, and puts it in an attribute too. */
class TextSerializer implements SerializerInterface
{
    public function encode(Envelope $envelope): array
    {
        $text = $envelope->getMessage()->text;
        return ['body' => $text, 'headers' => ['copy' => $text]];
    }

    public function decode(array $encoded): Envelope
    {
        return new Envelope((object) ['text' => $encoded['body'], 'copy' => $encoded['headers']['copy']]);
    }
}

function exchange(string $queue, array $stampsByText, int $count): array
{
    $endpoint = parse_url(getenv('AWS_ENDPOINT_URL'));
    $keys = getenv('AWS_ACCESS_KEY_ID').':'.getenv('AWS_SECRET_ACCESS_KEY');
    $dsn = "sqs://$keys@{$endpoint['host']}:{$endpoint['port']}/$queue?sslmode=disable";
    $transport = (new AmazonSqsTransportFactory())->createTransport($dsn, [], new TextSerializer());
    foreach ($stampsByText as $text => $stamps) {
        $transport->send(new Envelope((object) ['text' => $text], $stamps));
    }
    $received = [];
    while (count($received) < $count) {
        foreach ($transport->get() as $envelope) {
            $received[] = $envelope->getMessage();
            $transport->ack($envelope);
        }
    }
    return ['received' => $received, 'left' => $transport->getMessageCount()];
}

echo json_encode([
    'standard' => exchange('symfony', ['later' => [new DelayStamp(1000)], $argv[1] => []], 2),
    'fifo' => exchange('symfony.fifo', [
        'first' => [new AmazonSqsFifoStamp('group', 'a')],
        'duplicate' => [new AmazonSqsFifoStamp('group', 'a')],
        'second' => [new AmazonSqsFifoStamp('group', 'b')],
    ], 2),
]);

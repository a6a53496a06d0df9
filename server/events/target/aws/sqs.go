package aws

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/aws/smithy-go"

	"cairn/server/events/target"
)

const batchMax = 10 // messages in one request to SQS

type queue struct {
	sendBatch  operation[sqs.SendMessageBatchInput, sqs.SendMessageBatchOutput, sqs.Options]
	attributes operation[sqs.GetQueueAttributesInput, sqs.GetQueueAttributesOutput, sqs.Options]
	url        string
	fifo       bool
}

func newQueue(c Config, client *http.Client, keys awssdk.CredentialsProvider, endpoint *string) *queue {
	if u, err := url.Parse(c.Resource); err == nil && endpoint == nil {
		endpoint = awssdk.String(u.Scheme + "://" + u.Host) // otherwise, the library would send requests to AWS, wherever the queue is
	}
	api := sqs.New(sqs.Options{
		Region: c.Region, Credentials: keys, HTTPClient: client, BaseEndpoint: endpoint, Retryer: awssdk.NopRetryer{},
	})
	return &queue{url: c.Resource, fifo: c.fifo(), sendBatch: api.SendMessageBatch, attributes: api.GetQueueAttributes}
}

// wave returns the number of messages for one request: those that may be in progress together and fit.
func wave(batch []target.Message) int {
	n := target.Window(batch, batchMax)
	size := 0
	for i, m := range batch[:n] {
		if size += len(m.Body); size > smallMax && i > 0 {
			return i
		}
	}
	return n
}

func (q *queue) send(ctx context.Context, batch []target.Message) (acked int, err error) {
	batch = batch[:wave(batch)]
	acked, whole, err := q.request(ctx, batch)
	if code := codeOf(err); whole && len(batch) > 1 && (final(code) || unclear(code)) {
		acked, _, err = q.request(ctx, batch[:1]) // a single invalid message may be the reason, and it need not be the first
	}
	return acked, err
}

// request sends one request. whole reports that the service rejected the entire request.
func (q *queue) request(ctx context.Context, batch []target.Message) (acked int, whole bool, err error) {
	entries := make([]types.SendMessageBatchRequestEntry, len(batch))
	for i, m := range batch {
		entries[i] = types.SendMessageBatchRequestEntry{Id: awssdk.String(strconv.Itoa(i)), MessageBody: content(m)}
		if q.fifo {
			entries[i].MessageGroupId, entries[i].MessageDeduplicationId = awssdk.String(group(m)), awssdk.String(deduplication(m))
		}
	}
	out, err := q.sendBatch(ctx, &sqs.SendMessageBatchInput{QueueUrl: &q.url, Entries: entries})
	if err != nil {
		return 0, true, err
	}
	taken := make(map[string]bool, len(out.Successful))
	for _, e := range out.Successful {
		taken[text(e.Id)] = true
	}
	for acked < len(batch) && taken[strconv.Itoa(acked)] {
		acked++
	}
	if acked == len(batch) {
		return acked, false, nil
	}
	for _, e := range out.Failed {
		if text(e.Id) == strconv.Itoa(acked) {
			return acked, false, &smithy.GenericAPIError{Code: text(e.Code), Message: text(e.Message)}
		}
	}
	return acked, false, errors.New("the response omits a message of the batch")
}

func (q *queue) check(ctx context.Context) error {
	_, err := q.attributes(ctx, &sqs.GetQueueAttributesInput{
		QueueUrl: &q.url, AttributeNames: []types.QueueAttributeName{types.QueueAttributeNameQueueArn},
	})
	return err
}

// limit returns the queue's own limit, if it can be determined.
func (q *queue) limit(ctx context.Context) int {
	name := types.QueueAttributeNameMaximumMessageSize
	out, err := q.attributes(ctx, &sqs.GetQueueAttributesInput{QueueUrl: &q.url, AttributeNames: []types.QueueAttributeName{name}})
	if err != nil {
		return smallMax
	}
	if n, err := strconv.Atoi(out.Attributes[string(name)]); err == nil {
		return n
	}
	return smallMax
}

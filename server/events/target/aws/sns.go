package aws

import (
	"context"
	"errors"
	"net/http"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sns"

	"cairn/server/events/target"
)

// subject is the subject that S3 gives its messages to topics. Subscribers by email see it.
const subject = "Amazon S3 Notification"

type topic struct {
	publish    operation[sns.PublishInput, sns.PublishOutput, sns.Options]
	attributes operation[sns.GetTopicAttributesInput, sns.GetTopicAttributesOutput, sns.Options]
	arn        string
	fifo       bool
}

func newTopic(c Config, client *http.Client, keys awssdk.CredentialsProvider, endpoint *string) *topic {
	api := sns.New(sns.Options{
		Region: c.Region, Credentials: keys, HTTPClient: client, BaseEndpoint: endpoint, Retryer: awssdk.NopRetryer{},
	})
	return &topic{arn: c.Resource, fifo: c.fifo(), publish: api.Publish, attributes: api.GetTopicAttributes}
}

func (t *topic) send(ctx context.Context, batch []target.Message) (acked int, err error) {
	m := batch[0]
	in := &sns.PublishInput{TopicArn: &t.arn, Subject: awssdk.String(subject), Message: content(m)}
	if t.fifo {
		in.MessageGroupId, in.MessageDeduplicationId = awssdk.String(group(m)), awssdk.String(deduplication(m))
	}
	out, err := t.publish(ctx, in)
	if err != nil {
		return 0, err
	}
	if text(out.MessageId) == "" {
		return 0, errors.New("the response has no message ID")
	}
	return 1, nil
}

func (t *topic) check(ctx context.Context) error {
	_, err := t.attributes(ctx, &sns.GetTopicAttributesInput{TopicArn: &t.arn})
	return err
}

func (t *topic) limit(context.Context) int { return smallMax }

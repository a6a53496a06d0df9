package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/proto/metapb"
	"cairn/server/core"
	"cairn/server/events/target"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/wait"
)

// smokeCluster is a cluster of three zones with its background work, and a client of its first node. The smoke tests
// show each core feature once, from the AWS SDK to the disks. The suites in test/integration add the faults.
type smokeCluster struct {
	*netcluster.Cluster
	t      *testing.T
	core   *core.Core
	client *s3.Client
	bucket *string
	events eventLog
}

func withSmokeCluster(t *testing.T, test func(*testing.T, *smokeCluster)) {
	bubble.Test(t, func(t *testing.T) {
		c := &smokeCluster{t: t, bucket: new(cores.Bucket)}
		c.Cluster = cores.New(cores.Options{Zones: 3, NodesPerZone: 1, DrivesPerNode: 2, Workers: true, Tune: func(tune *core.Tuning) {
			tune.OpenTarget = func(*metapb.SysTarget) (target.Target, error) { return &c.events, nil }
		}})
		defer c.Close()
		testkit.Must(t, cores.Start(t.Context(), c.Cluster))
		time.Sleep(time.Minute) // simulated, until data and metadata use all zones
		c.connect(c.Nodes[0])
		test(t, c)
	})
}

func (c *smokeCluster) connect(n *netcluster.Node) {
	c.core = n.Process().(cores.Node).Core
	c.client = viaSDK(c.t, c.core.Objects).client
}

func (c *smokeCluster) put(key string, body []byte) (version *string) {
	c.t.Helper()
	out, err := c.client.PutObject(c.t.Context(), &s3.PutObjectInput{Bucket: c.bucket, Key: &key, Body: bytes.NewReader(body)})
	testkit.Must(c.t, err)
	return out.VersionId
}

func (c *smokeCluster) remove(key string, version *string) (marker *string) {
	c.t.Helper()
	out, err := c.client.DeleteObject(c.t.Context(), &s3.DeleteObjectInput{Bucket: c.bucket, Key: &key, VersionId: version})
	testkit.Must(c.t, err)
	return out.VersionId
}

func (c *smokeCluster) head(key string) (*s3.HeadObjectOutput, error) {
	return c.client.HeadObject(c.t.Context(), &s3.HeadObjectInput{Bucket: c.bucket, Key: &key})
}

func (c *smokeCluster) isGone(key string) bool {
	_, err := c.head(key)
	return errors.As(err, new(*types.NotFound))
}

func (c *smokeCluster) wantBody(key string, version *string, want []byte) {
	c.t.Helper()
	out, err := c.client.GetObject(c.t.Context(), &s3.GetObjectInput{Bucket: c.bucket, Key: &key, VersionId: version})
	testkit.Must(c.t, err)
	defer out.Body.Close()
	if got, err := io.ReadAll(out.Body); err != nil || !bytes.Equal(got, want) {
		c.t.Fatalf("%s: got %d bytes and the error %v, want the %d bytes that were written", key, len(got), err, len(want))
	}
}

// eventLog is an event target that remembers the names of the events for objects.
type eventLog struct {
	mu    sync.Mutex
	names []string
}

func (l *eventLog) Send(_ context.Context, batch []target.Message) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range batch {
		if m.Key != "" {
			l.names = append(l.names, fmt.Sprint(m.Event, " ", m.Key))
		}
	}
	return len(batch), nil
}

func (*eventLog) Check(context.Context) error { return nil }
func (*eventLog) Close() error                { return nil }

func TestSmokeClusterReadsAndWritesAfterLosingAZone(t *testing.T) {
	withSmokeCluster(t, func(t *testing.T, c *smokeCluster) {
		before, after := testkit.Content(1, 2<<20), testkit.Content(2, 2<<20)
		c.put("before", before)
		c.Nodes[0].Kill()
		c.connect(c.Nodes[1])
		time.Sleep(15 * time.Second) // a lost zone may cause seconds of errors
		c.wantBody("before", nil, before)
		c.put("after", after)
		c.connect(c.Nodes[2])
		c.wantBody("after", nil, after)
	})
}

func TestSmokeVersioningKeepsOverwrittenAndDeletedObjects(t *testing.T) {
	withSmokeCluster(t, func(t *testing.T, c *smokeCluster) {
		_, err := c.client.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{
			Bucket: c.bucket, VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled},
		})
		testkit.Must(t, err)
		first := c.put("a", []byte("first"))
		c.put("a", []byte("second"))
		marker := c.remove("a", nil)
		if !c.isGone("a") {
			t.Error("want 404 for a deleted object")
		}
		c.wantBody("a", first, []byte("first"))
		c.remove("a", marker)
		c.wantBody("a", nil, []byte("second"))
	})
}

func TestSmokeLifecycleMovesAndExpiresObjects(t *testing.T) {
	withSmokeCluster(t, func(t *testing.T, c *smokeCluster) {
		body, past := testkit.Content(1, 1<<20), new(time.Now().Truncate(24*time.Hour))
		rules := []types.LifecycleRule{
			{ID: new("cool"), Transitions: []types.Transition{{Date: past, StorageClass: "STANDARD_IA"}}},
			{ID: new("cold"), Transitions: []types.Transition{{Date: past, StorageClass: "GLACIER"}}},
			{ID: new("expired"), Expiration: &types.LifecycleExpiration{Date: past}},
		}
		for i, rule := range rules {
			rules[i].Status, rules[i].Filter = types.ExpirationStatusEnabled, &types.LifecycleRuleFilter{Prefix: rule.ID}
			c.put(*rule.ID, body)
		}
		_, err := c.client.PutBucketLifecycleConfiguration(t.Context(), &s3.PutBucketLifecycleConfigurationInput{
			Bucket: c.bucket, LifecycleConfiguration: &types.BucketLifecycleConfiguration{Rules: rules},
		})
		testkit.Must(t, err)
		for key, class := range map[string]types.StorageClass{"cool": "STANDARD_IA", "cold": "GLACIER"} {
			wait.Until(t, 10*time.Minute, "an object in "+string(class), func() bool {
				out, err := c.head(key)
				return err == nil && out.StorageClass == class
			})
		}
		wait.Until(t, 10*time.Minute, "404 for the expired object", func() bool { return c.isGone("expired") })
		c.wantBody("cool", nil, body)
	})
}

func TestSmokeEventsOfAKeyArriveInOrder(t *testing.T) {
	withSmokeCluster(t, func(t *testing.T, c *smokeCluster) {
		putTargets(t, c.core, "hooks")
		_, err := c.client.PutBucketNotificationConfiguration(t.Context(), &s3.PutBucketNotificationConfigurationInput{
			Bucket: c.bucket, NotificationConfiguration: &types.NotificationConfiguration{QueueConfigurations: []types.QueueConfiguration{{
				QueueArn: new("arn:aws:sqs:us-east-1:000000000000:hooks"),
				Events:   []types.Event{"s3:ObjectCreated:*", "s3:ObjectRemoved:*"},
			}}},
		})
		testkit.Must(t, err)
		c.put("a", []byte("body"))
		c.remove("a", nil)
		wait.NoError(t, time.Minute, func() error {
			c.events.mu.Lock()
			defer c.events.mu.Unlock()
			if want := []string{"ObjectCreated:Put a", "ObjectRemoved:Delete a"}; !slices.Equal(c.events.names, want) {
				return fmt.Errorf("got the events %q, want %q", c.events.names, want)
			}
			return nil
		})
	})
}

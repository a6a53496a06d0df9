//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"

	"cairn/test/testkit/tier"
)

// documentedRules have the elements of the examples in the manuals of aws-cli and S3.
func documentedRules() map[string]string {
	const to, plain = `"Bucket": "arn:aws:s3:::copy"`, `"Status": "Enabled", "DeleteMarkerReplication": {"Status": "Disabled"}`
	const on = `{"Status": "Enabled"}`
	return map[string]string{
		"the example of put-bucket-replication": `{"ID": "a", "Priority": 1, "Filter": {"Prefix": ""}, ` + plain + `, "Destination": {` + to + `}}`,
		"the first format":                      `{"ID": "a", "Prefix": "", "Status": "Enabled", "Destination": {` + to + `, "StorageClass": "STANDARD"}}`,
		"tags, priorities and two destinations": `{"ID": "a", "Priority": 1, "Filter": {"Tag": {"Key": "keep", "Value": "yes"}}, ` + plain + `, "Destination": {` + to + `}},
			{"ID": "b", "Priority": 2, "Filter": {"And": {"Prefix": "bills/", "Tags": [{"Key": "a", "Value": "1"}, {"Key": "b", "Value": "2"}]}}, ` + plain + `,
			 "Destination": {"Bucket": "arn:aws:s3:eu-backup-1::archive", "StorageClass": "GLACIER"}}`,
		"another owner, KMS, existing objects and time control": `{"ID": "a", "Priority": 1, "Filter": {}, "Status": "Enabled", "DeleteMarkerReplication": ` + on + `, "ExistingObjectReplication": ` + on + `,
			"SourceSelectionCriteria": {"SseKmsEncryptedObjects": ` + on + `, "ReplicaModifications": ` + on + `},
			"Destination": {` + to + `, "Account": "111122223333", "AccessControlTranslation": {"Owner": "Destination"}, "EncryptionConfiguration": {"ReplicaKmsKeyID": "alias/aws/s3"},
			 "Metrics": {"Status": "Enabled", "EventThreshold": {"Minutes": 15}}, "ReplicationTime": {"Status": "Enabled", "Time": {"Minutes": 15}}}}`,
	}
}

// TestClientsCanConfigureReplication configures replication between two servers with aws-cli and with the requests of
// Terraform's provider, and watches it in the console.
func TestClientsCanConfigureReplication(t *testing.T) {
	tier.Release(t)
	console := freePorts(t, 1)[0]
	here, there := start(t, "--console-listen", console), start(t)
	versioned := func(c *s3.Client, bucket string) {
		t.Helper()
		_, err := c.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &bucket})
		if err == nil {
			_, err = c.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{Bucket: &bucket, VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled}})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	versioned(here.client(), "source")
	versioned(there.client(), "copy")
	versioned(there.client(), "archive")
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte(there.secret), 0o600); err != nil {
		t.Fatal(err)
	}
	if code, out, errOut := here.admins("site", "add", "eu-backup-1", "--endpoint", there.url(), "--no-tls", "--access-key", there.access, "--secret-key-file", secret); code != 0 {
		t.Fatalf("site add exited with %d, want 0: %s%s", code, out, errOut)
	}
	t.Run("terraform", func(t *testing.T) { terraformReplicates(t, here.client()) })
	t.Run("aws-cli", func(t *testing.T) { awsReplicates(t, here, there) })
	t.Run("console", func(t *testing.T) { consoleShowsReplication(t, here, there, console) })
}

// terraformReplicates sends the requests of aws_s3_bucket_replication_configuration. The provider reads the rules after
// each change, and would plan another change for any difference.
func terraformReplicates(t *testing.T, c *s3.Client) {
	bucket := aws.String("source")
	absent := func() {
		t.Helper()
		var e smithy.APIError
		if _, err := c.GetBucketReplication(t.Context(), &s3.GetBucketReplicationInput{Bucket: bucket}); !errors.As(err, &e) || e.ErrorCode() != "ReplicationConfigurationNotFoundError" {
			t.Fatal(err)
		}
	}
	absent()
	to, noMarkers := &types.Destination{Bucket: aws.String("arn:aws:s3:::copy")}, &types.DeleteMarkerReplication{Status: "Disabled"}
	tag := []types.Tag{{Key: aws.String("a"), Value: aws.String("1")}}
	for _, rule := range []types.ReplicationRule{
		{Prefix: aws.String("")}, //nolint:staticcheck // a rule without a filter block
		{Priority: aws.Int32(0), Filter: &types.ReplicationRuleFilter{}, DeleteMarkerReplication: noMarkers},
		{Priority: aws.Int32(3), Filter: &types.ReplicationRuleFilter{And: &types.ReplicationRuleAndOperator{Tags: tag}}, DeleteMarkerReplication: noMarkers},
	} {
		rule.ID, rule.Status, rule.Destination = aws.String("rule"), "Enabled", to
		want := &types.ReplicationConfiguration{Role: aws.String("arn:aws:iam::111122223333:role/copier"), Rules: []types.ReplicationRule{rule}}
		if _, err := c.PutBucketReplication(t.Context(), &s3.PutBucketReplicationInput{Bucket: bucket, ReplicationConfiguration: want}); err != nil {
			t.Fatal(err)
		}
		if got, err := c.GetBucketReplication(t.Context(), &s3.GetBucketReplicationInput{Bucket: bucket}); err != nil || !reflect.DeepEqual(got.ReplicationConfiguration, want) {
			text, _ := json.Marshal(got)
			t.Fatalf("got %s (%v), want the configuration that was put", text, err)
		}
	}
	if _, err := c.DeleteBucketReplication(t.Context(), &s3.DeleteBucketReplicationInput{Bucket: bucket}); err != nil {
		t.Fatal(err)
	}
	absent()
}

func awsReplicates(t *testing.T, here, there *process) {
	cli, dir := awsInTurn(t), t.TempDir()
	api := func(p *process, args ...string) string {
		t.Helper()
		return strings.TrimSpace(command(t, p.env(), dir, cli(), append([]string{"--endpoint-url", p.url(), "--output", "json", "s3api"}, args...)...))
	}
	configure := func(what, rules string) {
		t.Helper()
		doc := `{"Role": "arn:aws:iam::111122223333:role/copier", "Rules": [` + rules + `]}`
		api(here, "put-bucket-replication", "--bucket", "source", "--replication-configuration", doc)
		text := api(here, "get-bucket-replication", "--bucket", "source", "--query", "ReplicationConfiguration")
		var got, want any
		if err := errors.Join(json.Unmarshal([]byte(text), &got), json.Unmarshal([]byte(doc), &want)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %s (%v), want %s", what, text, err, doc)
		}
	}
	for what, rules := range documentedRules() {
		configure(what, rules)
	}
	configure("again", documentedRules()["the example of put-bucket-replication"])
	put(t, here.client(), "source", "bill.pdf", []byte("paid"))
	status := func(p *process, bucket string) string {
		return api(p, "head-object", "--bucket", bucket, "--key", "bill.pdf", "--query", "ReplicationStatus")
	}
	for end := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		if s := status(here, "source"); s == `"COMPLETED"` {
			break
		} else if s != `"PENDING"` || time.Now().After(end) {
			t.Fatalf("the source has the status %s, want PENDING and then COMPLETED within a minute", s)
		}
	}
	if s := status(there, "copy"); s != `"REPLICA"` {
		t.Errorf("the copy has the status %s, want REPLICA", s)
	}
	wantObject(t, there.client(), "copy", "bill.pdf", []byte("paid"))
}

// consoleShowsReplication needs the rule and the replicated object of awsReplicates.
func consoleShowsReplication(t *testing.T, here, there *process, console string) {
	w := startChrome(t).tab(1280, 800)
	w.open("http://" + console + "/")
	w.signIn(here.access, here.secret)
	w.visit("#/replication")
	w.see("source\nto eu-backup-1/copy")
	w.see("up to date")
	w.click("Test eu-backup-1")
	w.see("eu-backup-1 responded in")

	// A policy at the destination rejects one key.
	deny := `{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:ReplicateObject", "Resource": "arn:aws:s3:::copy/private/*"}}`
	if _, err := there.client().PutBucketPolicy(t.Context(), &s3.PutBucketPolicyInput{Bucket: aws.String("copy"), Policy: &deny}); err != nil {
		t.Fatal(err)
	}
	put(t, here.client(), "source", "private/<b>.txt", bytes.Repeat([]byte("x"), 2000))
	for _, text := range []string{"1 change has failed", "private/<b>.txt", "s3:ReplicateObject", "1 with problems"} {
		w.see(text)
	}
	w.checkPage("replication")
	w.shot("replication-failing")
	w.dark(true)
	w.size(390, 800)
	w.checkPage("replication on a phone")
	w.shot("replication-failing-phone")
}

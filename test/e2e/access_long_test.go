//go:build e2e && long

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/test/testkit"
	"cairn/test/testkit/sdktest"
)

// TestTerraform asks for what the AWS provider of Terraform asks for: see scripts/terraform.
func TestTerraform(t *testing.T) {
	e := anyServer(t)
	path := filepath.Join(t.TempDir(), "terraform")
	command(t, os.Environ(), testkit.RepoPath("test", "e2e", "scripts", "terraform"), "go", "build", "-o", path, ".")
	t.Log(strings.TrimSpace(command(t, e.env(), t.TempDir(), path)))
}

// TestPolicyCost prints what 20 statements add to the processor time of a GET of 4 KiB: of the user's own policy, and
// of the bucket's. Two processes take the same requests at the same time, one of them as a user and the other as the
// account itself where there is no policy, in turns, so that whatever else makes the machine slow is the same for both.
func TestPolicyCost(t *testing.T) {
	const rounds, each, clients = 24, 8000, 8
	for _, of := range []string{"user", "bucket"} {
		t.Run(of, func(t *testing.T) {
			both := [2]*governed{newGoverned(t, of), newGoverned(t, of)}
			var with, without time.Duration
			for round := range rounds + 2 {
				plain, bound := both[round%2], both[1-round%2]
				before, beforeBound := plain.cpu(), bound.cpu()
				var wg sync.WaitGroup
				wg.Go(func() { plain.get(plain.plain, each, clients) })
				wg.Go(func() { bound.get(bound.bound, each, clients) })
				wg.Wait()
				if round >= 2 { // the first turn of each warms up
					without += plain.cpu() - before
					with += bound.cpu() - beforeBound
				}
			}
			us := func(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1000 / float64(rounds*each) }
			t.Logf("a GET of 4 KiB takes %.1f us of CPU without a policy, %.1f us with 20 statements of the %s: %.3f", us(without), us(with), of, float64(with)/float64(without))
		})
	}
}

// governed is a process with an object that its account reads without a policy, and one that is read by the last of 20
// statements.
type governed struct {
	*process
	plain, bound string // presigned URLs
}

func newGoverned(t *testing.T, of string) *governed {
	t.Helper()
	p := &governed{process: start(t)}
	who := p.endpoint
	plain, bound := newBucket(t, p.endpoint), newBucket(t, p.endpoint)
	for _, bucket := range []string{plain, bound} {
		put(t, p.client(), bucket, "key", noiseBytes(1, 4<<10))
	}
	statements := make([]string, 20)
	for i := range statements {
		principal, resource := "", fmt.Sprintf("arn:aws:s3:::other%d/*", i)
		if of == "bucket" {
			principal, resource = `"Principal":"*",`, fmt.Sprintf("arn:aws:s3:::%s/other%d/*", bound, i)
		}
		if i == len(statements)-1 {
			resource = "arn:aws:s3:::" + bound + "/*"
		}
		statements[i] = `{"Effect":"Allow",` + principal + `"Action":"s3:GetObject","Resource":"` + resource + `"}`
	}
	policy := `{"Version":"2012-10-17","Statement":[` + strings.Join(statements, ",") + `]}`
	p.ask("Action", "CreateUser", "UserName", "ann")
	key := p.ask("Action", "CreateAccessKey", "UserName", "ann")
	who.access, who.secret = regexp.MustCompile("<AccessKeyId>(.*?)<").FindStringSubmatch(key)[1], regexp.MustCompile("<SecretAccessKey>(.*?)<").FindStringSubmatch(key)[1]
	if of == "user" {
		p.ask("Action", "PutUserPolicy", "UserName", "ann", "PolicyName", "many", "PolicyDocument", policy)
	} else if _, err := p.client().PutBucketPolicy(t.Context(), &s3.PutBucketPolicyInput{Bucket: &bound, Policy: &policy}); err != nil {
		t.Fatal(err)
	}
	sign := func(e endpoint, bucket string) string {
		r, err := s3.NewPresignClient(e.client(), s3.WithPresignExpires(time.Hour)).PresignGetObject(t.Context(), &s3.GetObjectInput{Bucket: &bucket, Key: aws.String("key")})
		if err != nil {
			t.Fatal(err)
		}
		return r.URL
	}
	p.plain, p.bound = sign(p.endpoint, plain), sign(who, bound)
	return p
}

// ask asks IAM as the account itself.
func (p *governed) ask(form ...string) string {
	p.t.Helper()
	signer := sdktest.Signer{Key: p.access, Secret: p.secret, Service: "iam", Region: region}
	status, text := signer.PostForm(p.t, http.DefaultClient, p.url()+"/", append([]string{"Version", "2010-05-08"}, form...)...)
	if status != http.StatusOK {
		p.t.Fatalf("IAM returned %d, want 200: %s", status, text)
	}
	return text
}

// get reads an object n times, by several clients.
func (p *governed) get(from string, n, clients int) {
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients}}
	defer client.CloseIdleConnections()
	var wg sync.WaitGroup
	for range clients {
		wg.Go(func() {
			for range n / clients {
				answer, err := client.Get(from)
				if err == nil {
					_, err = io.Copy(io.Discard, answer.Body)
					answer.Body.Close()
				}
				if err != nil || answer.StatusCode != http.StatusOK {
					p.t.Error(err, answer)
					return
				}
			}
		})
	}
	wg.Wait()
}

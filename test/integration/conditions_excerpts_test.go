//go:build integration

package integration

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/server/config"
	"cairn/test/testkit/memnet"
)

// show runs a command, and keeps its output for the page's excerpts.
func (r *reader) show(line string) {
	r.Helper()
	r.printed += r.do(line)
}

// inSentences returns the commands whose output a page shows without having them in a block. They run first.
func inSentences() map[string][]string {
	return map[string][]string{
		"guides/grow-and-shrink": {"cairn cluster leave b1 --plan"},
		"guides/protection":      {"cairn protect"},
		"failures/damaged-data":  {"cairn verify"}, // the page's own runs on a single node
		"guides/tls-and-proxies": {"cairn cluster rotate-ca"},
	}
}

// unencrypted begins with a single node whose bucket has objects in clear text, and encrypts new ones.
func (r *reader) unencrypted() {
	r.end()
	r.machine = newMachine(r.T, "default-encryption: none")
	r.nodes = map[string]*machine{"": r.machine}
	r.start()
	r.fill()
	r.send("PUT", "/photos?encryption", "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>"+
		"<SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>")
}

// showSavings stores objects in the classes that the excerpt of docs/guides/storage-classes.md shows.
func (r *reader) showSavings() {
	for path, class := range map[string]string{"/photos/old": "STANDARD_IA", "/logs/old": "GLACIER"} {
		_, err := r.s3("PUT", path, make([]byte, 2<<20), class)
		r.must(err)
	}
	time.Sleep(time.Minute) // until the drives have reported their space
	r.show("cairn usage")
}

// showFailingEvent lets the receiver fail for the event that the excerpt of docs/guides/events.md shows.
func (r *reader) showFailingEvent() {
	r.send("PUT", "/inbox?notification", "<NotificationConfiguration><QueueConfiguration><Event>s3:ObjectCreated:*</Event>"+
		"<Queue>arn:aws:sqs:us-east-1:000000000000:hooks</Queue></QueueConfiguration></NotificationConfiguration>")
	for _, m := range r.nodes {
		m.away.Store(true)
		defer m.away.Store(false)
	}
	r.send("PUT", "/inbox/corrupt.jpg", "")
	r.until("the event fails", func() bool { return strings.Contains(r.do("cairn events status"), "corrupt.jpg") })
	r.show("cairn events status")
}

// auditedRequests sends the requests that the excerpt of docs/guides/audit.md shows.
func (r *reader) auditedRequests() {
	r.send("PUT", "/photos", "")
	r.send("GET", "/photos", "")
	time.Sleep(time.Minute) // until the records are delivered
}

// tracedRequests sends the requests that the excerpt of docs/failures/diagnosis.md shows, while the next command runs.
func (r *reader) tracedRequests() {
	go func() {
		time.Sleep(time.Second)
		_, _ = r.s3("HEAD", "/photos/1", nil)
		_, _ = r.s3("GET", "/photos/1", nil)
		_, _ = r.s3("HEAD", "/photos/2026/a.jpg", nil) // it does not exist
	}()
}

// rootSentences replaces the root credentials and revokes the old ones, with the names of docs/failures/leaked-key.md.
func rootSentences(t *testing.T, told func(*machine, string)) {
	m := addMachine(t, memnet.New(netsim.New(1)), "west", "", "listen: west:9000", "admin-listen: west:9001")
	defer m.halt()
	startWith := func(key string) {
		m.halt()
		m.must(config.PutCredentials(m.dir, config.Credentials{AccessKey: key, SecretKey: "the-secret-of-" + key}))
		m.start()
	}
	m.must(os.MkdirAll(m.dir, 0o700))
	startWith("rootaccesskey")
	m.send("PUT", "/photos", "")
	kept := regexp.MustCompile(`AKIA\w+`).FindString(m.do("cairn user create backup --bucket photos --read-write"))
	m.iam("CreateAccessKey")
	startWith("anotherkey")
	told(m, "cairn user list")
	told(m, "cairn user revoke rootaccesskey --keep "+kept)
}

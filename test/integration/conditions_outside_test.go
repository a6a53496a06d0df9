//go:build integration

package integration

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"cairn/s3api/kms"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/test/testkit/ldaptest"
	"cairn/test/testkit/memfs"
)

// keyService is a key service that accepts one token.
type keyService struct {
	mu      sync.Mutex
	down    bool
	token   string
	expires map[string]time.Time // by token
}

func (k *keyService) change(fn func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	fn()
}

// keyClient is cairn's client of a keyService.
type keyClient struct {
	service *keyService
	token   string
}

func (c keyClient) Renew(context.Context) (time.Time, error) {
	k := c.service
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case k.down:
		return time.Time{}, errs.New(errs.Unavailable, "", "", "connection refused")
	case c.token != k.token:
		return time.Time{}, errs.New(errs.AccessDenied, "", "", "permission denied")
	}
	return k.expires[c.token], nil
}

func (c keyClient) Wrap(ctx context.Context, _ string, text []byte) ([]byte, error) {
	_, err := c.Renew(ctx)
	wrapped := slices.Clone(text)
	slices.Reverse(wrapped)
	return wrapped, err
}

func (c keyClient) Unwrap(ctx context.Context, key string, sealed []byte) ([]byte, error) {
	return c.Wrap(ctx, key, sealed)
}

func (k *keyService) open(o *kms.ExternalService) (kms.Wrapper, error) {
	return keyClient{k, o.Secrets["token"]}, nil
}

// newToken has the key service issue a token, and gives it to cairn as docs/guides/encryption-keys.md describes it.
func (s *advisedStore) newToken(token string) {
	s.Helper()
	s.keys.change(func() { s.keys.token = token })
	s.must(os.WriteFile("vault.token", []byte(token), 0o600))
	s.do("cairn keys service add vault vault https://vault.example.com:8200 --secret token=@vault.token --try payments")
}

// keyServiceStates returns the states of a key service that has a key of the store.
func keyServiceStates() []advised {
	state := func(name, says string, cause func(*keyService), last func(*advisedStore)) advised {
		return advised{name: name, id: "key-service:vault", says: says, words: true, cause: func(s *advisedStore) {
			s.newToken("first")
			s.do("cairn keys create --service vault --remote payments --alias payments")
			s.keys.change(func() { cause(&s.keys) })
		}, last: last}
	}
	renew := func(s *advisedStore) { s.newToken("second") }
	return []advised{
		state("key service down", "Check the service", func(k *keyService) { k.down = true }, func(s *advisedStore) { s.keys.change(func() { s.keys.down = false }) }),
		state("token revoked", "give cairn a new token", func(k *keyService) { k.token = "" }, renew),
		state("token expires soon", "give cairn a new one", func(k *keyService) { k.expires = map[string]time.Time{"first": time.Now().Add(72 * time.Hour)} }, renew),
	}
}

func directoryStates() []advised {
	var directory *ldaptest.Server
	return []advised{{name: "directory down", id: "directory:node-1", from: "Its users may keep their access", fails: true,
		before: func(m *machine) {
			directory = ldaptest.New()
			m.env = func(env *core.Env) { env.DialSite = directory.Dial }
		}, cause: func(s *advisedStore) {
			s.do("cairn ldap set " + strings.Join(directory.Arguments(s.TempDir()), " "))
			directory.Fail(ldaptest.Down)
		}, says: "find the cause", last: func(*advisedStore) { directory.Fail(ldaptest.None) }}}
}

// spaceStates returns the states of a store whose disk is full, or soon will be.
func spaceStates() []advised {
	// 24 MiB are above the reserve. An object is smaller than the part of the disk that clients leave for repairs.
	const disk, reserve, objectsMax = 200 << 20, "176MiB", 48
	key := func(i int) string { return fmt.Sprintf("/photos/large%d", i) }
	put := func(s *advisedStore, i int) error {
		_, err := s.s3("PUT", key(i), make([]byte, 512<<10))
		return err
	}
	full := func(name, id string) advised {
		return advised{name: name, id: id, says: "delete", words: true, before: func(m *machine) {
			m.setting("reserve", reserve)
			m.fs.SetCapacity(disk)
		}, cause: func(s *advisedStore) {
			for i := range objectsMax {
				if err := put(s, i); err != nil {
					if !strings.Contains(err.Error(), "InsufficientStorage") {
						s.Fatal(err)
					}
					return
				}
				time.Sleep(2 * time.Second)
			}
			s.Fatal("the store does not become full")
		}, last: func(s *advisedStore) {
			for i := range objectsMax {
				_, err := s.s3("DELETE", key(i), nil)
				s.must(err)
			}
			s.until("uploads succeed", func() bool { return put(s, 0) == nil })
		}}
	}
	return []advised{
		full("drive full", "drive-full:DRIVE"),
		full("store full", "zone-full"),
		{name: "quota", id: "quota:bucket/photos", says: "--bucket photos --size LIMIT", cause: func(s *advisedStore) {
			s.do("cairn limits set --bucket photos --size 2.6MB")
		}, fill: strings.NewReplacer("LIMIT", "2.8MB")},
		{name: "shorter history", id: "history-shortened:photos", from: "If that is not intended", cause: func(s *advisedStore) {
			s.do("cairn bucket history photos --days 30")
			s.do("cairn bucket history photos --days 1")
		}},
		{name: "key of history", id: "history-key:photos", from: "If the deletion is not intended", cause: func(s *advisedStore) {
			s.do("cairn bucket history photos --days 30")
			s.do("cairn keys create --alias photos")
			s.send("PUT", "/photos?encryption", "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm>"+
				"<KMSMasterKeyID>alias/photos</KMSMasterKeyID></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>")
			s.send("PUT", "/photos/secret", "text")
			s.send("DELETE", "/photos?encryption", "")
			s.do("cairn keys delete alias/photos --yes")
		}},
		{name: "store full soon", nodes: []string{"a1"}, id: "room", says: "zone a: add drives there", words: true, cause: func(s *advisedStore) {
			s.fs.SetCapacity(disk)
			for i := range 16 {
				s.must(put(s, i))
				time.Sleep(5 * time.Minute)
			}
		}, last: func(s *advisedStore) {
			s.nodes["a2"] = addNode(s.T, s.network, "a2")
			s.token(s.nodes["a2"])
			s.nodes["a2"].start()
		}},
	}
}

// lossStates returns the states of a store whose drives are slow, or have lost data.
func lossStates() []advised {
	key := func(i int) string { return fmt.Sprintf("/photos/more%d", i) }
	return []advised{
		{name: "objects lost", id: "lost-objects", says: "restore the objects from a backup", cause: func(s *advisedStore) {
			s.rot(drive1(s))
			_, _ = s.run("cairn verify")
		}, last: func(s *advisedStore) {
			for _, m := range regexp.MustCompile(`LOST photos/"(\d)"`).FindAllStringSubmatch(s.said, -1) { // only those that status names
				s.store(int(m[1][0] - '0'))
			}
		}},
		{name: "disk failing", settings: []string{"zones: 3", "drives-per-zone: 2"}, id: "disk-failing:DRIVE", before: func(m *machine) {
			var reads atomic.Int64
			m.env = func(env *core.Env) {
				env.Disks = func(context.Context, uint64) []status.Disk {
					if reads.Add(1) > 1 {
						return []status.Disk{{Device: "sda", Unchecked: "It sleeps."}}
					}
					return []status.Disk{{Device: "sda", Health: status.DiskFailing}}
				}
			}
		}, cause: func(*advisedStore) {
			time.Sleep(15 * time.Minute) // the verdict must outlast a check that finds the disk asleep
		}},
		{name: "drive slow", settings: []string{"zones: 3", "drives-per-zone: 2"}, id: "drive-slow:DRIVE", cause: func(s *advisedStore) {
			// Only the probes take time, which is what cairn judges a drive by. TestSlowDrive slows down everything.
			s.fs.Inject(memfs.Fault{Ops: memfs.OpWrite, Path: "/probe", Delay: time.Millisecond})
			s.fs.Inject(memfs.Fault{Ops: memfs.OpWrite, Path: drive1(s) + "/probe", Delay: 200 * time.Millisecond})
			for range 30 { // drives are probed while clients use them
				s.store(2)
				time.Sleep(time.Second)
			}
		}},
		{name: "node lost with last copies", nodes: []string{"a1", "b1", "c1"}, id: "leave-stuck:node c1", from: "positions in placement groups may hold the last copies", cause: func(s *advisedStore) {
			for i := range 50 { // each is in the zone of c1 with a chance of one in three
				_, err := s.s3("PUT", key(i), make([]byte, 5000), "ONEZONE_IA")
				s.must(err)
			}
			s.nodes["c2"] = addNode(s.T, s.network, "c2")
			s.nodes["c1"].halt()
			s.token(s.nodes["c2"])
			s.nodes["c2"].start()
			s.do("cairn cluster leave c1")
		}},
	}
}

//go:build e2e && long

package e2e

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// The soak's lifecycle rules.
const (
	soakDay        = 10 * time.Second
	noncurrentDays = 2
	uploadDays     = 3 // longer than requestIn, so that the rule aborts no upload that a client still wants
)

// TestSoakLosesNothingAndLeaksNothing runs the six nodes of compose.yaml for CAIRN_SOAK, or 4 minutes. It takes longer
// if it has not caused each fault once by then. The nodes are processes in network namespaces, because the links
// between containers cannot have these faults.
//
// The first third upgrades the cluster from an older format, and ends with the baseline for resources. Faults follow
// each other from the upgrade to the end. The load is light, and no check depends on speed, so other tests can share
// the machine.
//
// After a failure, the directory CAIRN_TORTURE_KEEP has the nodes' data and profiles, and CAIRN_E2E_KEEP their logs.
func TestSoakLosesNothingAndLeaksNothing(t *testing.T) {
	tier.Release(t)
	length, err := time.ParseDuration(cmp.Or(os.Getenv("CAIRN_SOAK"), "4m"))
	testkit.Must(t, err)
	from := rollingReleases()[0]
	_, err = from.binary() // the namespace has no network from which to download modules
	testkit.Must(t, err)
	t.Setenv(networkIn, "namespaces")
	if wired(t) {
		return
	}
	x := startSoak(t, from, length)
	defer inBackground(x.logProgress)()
	stop := x.startClients()
	defer func() { stop() }()

	time.Sleep(length / 18) // the old release must have written data, too
	x.upgrade(from)
	faults := x.faults()
	done := 0
	for ; time.Since(x.began) < length/3; done++ {
		x.disrupt(faults[done%len(faults)])
	}
	stop()
	rest := min(length/30, idleRelease)
	baseline := x.measureBaseline(rest)

	stop = x.startClients()
	for ; done < len(faults) || time.Since(x.began) < length; done++ {
		x.disrupt(faults[done%len(faults)])
	}
	stop()
	x.checkAfterFaults()
	x.checkRestic()
	x.checkVersionsAndEvents()
	time.Sleep(rest) // as before the baseline
	x.checkGrowth(baseline)
}

// soak is the cluster of the torture test with more clients, and a record of all versions.
type soak struct {
	*torment
	hook   *receiver
	awsCLI string
	restic string
	work   string // the clients' files

	faultLength time.Duration // also of the pause after a fault
	stable      []*member     // never restarted after the upgrade, so that their leaks add up
	victims     []*member     // the other nodes
	kills       int
	disruptions atomic.Int64 // rises when a fault begins and when it is over, so it is odd during one

	mu       sync.Mutex
	versions map[versionID]acknowledgment
}

func startSoak(t *testing.T, from release, length time.Duration) *soak {
	t.Helper()
	x := &soak{
		awsCLI: awsTool(t), restic: tool(t, "restic", []string{"version"}, "restic"), work: t.TempDir(),
		faultLength: min(max(length/180, 4*time.Second), 30*time.Second), versions: map[versionID]acknowledgment{},
	}
	x.torment = startTortureClusterOf(t, seed.Of(t), from.binary,
		"--lifecycle-day", soakDay.String(), "--cache-bytes", fmt.Sprint(soakCacheBytes),
		"--simulate-network=") // the simulator would wrap each connection in goroutines and buffers of its own
	x.stable = []*member{x.in("a")[0], x.in("b")[0]}
	x.victims = slices.DeleteFunc(slices.Clone(x.all), func(m *member) bool { return slices.Contains(x.stable, m) })
	x.hook = newReceiverAt(t, testIP)
	x.configureBucket()
	x.initRestic()
	x.began = time.Now()
	return x
}

// configureBucket enables versions, events and lifecycle rules.
func (x *soak) configureBucket() {
	t, c := x.t, x.all[0].client()
	t.Helper()
	_, err := c.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{Bucket: &x.bucket,
		VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled}})
	testkit.Must(t, err)

	x.all[0].addTarget("hook", destination{kind: "webhook", settings: []string{"url=http://" + x.hook.addr + "/"}})
	_, err = c.PutBucketNotificationConfiguration(t.Context(), &s3.PutBucketNotificationConfigurationInput{Bucket: &x.bucket,
		NotificationConfiguration: &types.NotificationConfiguration{QueueConfigurations: []types.QueueConfiguration{{QueueArn: queueARN("hook"), Events: allEvents}}}})
	testkit.Must(t, err)

	below := func(prefix string) *types.LifecycleRuleFilter { return &types.LifecycleRuleFilter{Prefix: &prefix} }
	_, err = c.PutBucketLifecycleConfiguration(t.Context(), &s3.PutBucketLifecycleConfigurationInput{Bucket: &x.bucket,
		LifecycleConfiguration: &types.BucketLifecycleConfiguration{Rules: []types.LifecycleRule{
			{Status: types.ExpirationStatusEnabled, Filter: below(expiringPrefix),
				NoncurrentVersionExpiration: &types.NoncurrentVersionExpiration{NoncurrentDays: aws.Int32(noncurrentDays)}},
			{Status: types.ExpirationStatusEnabled, Filter: below(keptPrefix),
				Transitions: []types.Transition{{Days: aws.Int32(1), StorageClass: types.TransitionStorageClassGlacierIr}}},
			{Status: types.ExpirationStatusEnabled, Filter: below(""),
				AbortIncompleteMultipartUpload: &types.AbortIncompleteMultipartUpload{DaysAfterInitiation: aws.Int32(uploadDays)}},
		}}})
	testkit.Must(t, err)
}

// inBackground runs the functions until stop is called, which waits for them and is safe to call twice.
func inBackground(functions ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for _, run := range functions {
		running.Go(func() { run(ctx) })
	}
	return func() { cancel(); running.Wait() }
}

// repeat calls do with a pause after each call, until the context ends.
func repeat(ctx context.Context, pause time.Duration, do func()) {
	for ctx.Err() == nil {
		do()
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

func (x *soak) logProgress(ctx context.Context) {
	repeat(ctx, time.Minute, func() {
		acked, open, read := x.ledger.Counts()
		line := fmt.Sprintf("progress: %d writes acknowledged, %d failed, %d reads, %d wrong, %d events",
			acked, open, read, len(x.ledger.Faults()), len(x.hook.taken()))
		for _, m := range x.stable {
			if r, err := m.resources(); err == nil { // the upgrade restarts the node
				line += fmt.Sprintf("; %s: %v", m.name, r)
			}
		}
		x.note("%s", line)
	})
}

// disrupt causes a fault, waits until the cluster has recovered from it, and pauses.
func (x *soak) disrupt(fault func()) {
	x.t.Helper()
	x.disruptions.Add(1)
	fault()
	for _, m := range x.all {
		m.waitReady(changeMax)
	}
	x.whole()
	x.disruptions.Add(1)
	time.Sleep(x.faultLength)
}

// upgrade restarts one node after the other with the present binary, and finalizes the upgrade.
func (x *soak) upgrade(from release) {
	x.t.Helper()
	for i, m := range x.all {
		if i > 0 { // only an upgraded node reports this
			x.until(m.name+" may stop", changeMax, func(s *status.Status) string {
				if !slices.ContainsFunc(s.Nodes, func(n status.Node) bool { return n.Name == m.name && n.MayStop }) {
					return "status does not allow it"
				}
				return ""
			})
		}
		x.disrupt(func() {
			x.note("upgrading %s", m.name)
			m.stop(clusterMax)
			m.runs(build).launch()
		})
		if i == len(x.all)/2 {
			x.disrupt(x.killNode) // while both releases run
		}
	}
	x.all[0].wantFormatOf(from)
	x.must("cluster", "finalize")
	x.until("the upgrade is final", changeMax, func(s *status.Status) string {
		if s.Format.Store != s.Format.Newest {
			return fmt.Sprintf("%+v", s.Format)
		}
		return ""
	})
	x.note("the upgrade is final")
}

// faults returns one fault of each kind, in random order.
func (x *soak) faults() []func() {
	all := []func(){x.killNode, x.killZone, x.replaceVictimsDrive, x.stopWebhook}
	for _, fault := range linkFaults() {
		all = append(all, func() {
			zones := x.zonesFromLeader()
			leader := zones[0]
			if x.rnd.IntN(2) == 0 {
				slices.Reverse(zones)
			}
			x.note("zone %s gets %s; zone %s leads", zones[0], fault.name, leader)
			defer x.applyLinkFault(fault, zones)()
			time.Sleep(x.faultLength)
		})
	}
	x.rnd.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

func (x *soak) victim() *member { return x.victims[x.rnd.IntN(len(x.victims))] }

func (x *soak) killNode() { x.killAndRestart(x.victim()) }

// killZone kills the zone that has no stable node.
func (x *soak) killZone() { x.killAndRestart(x.in("c")...) }

func (x *soak) killAndRestart(nodes ...*member) {
	for _, m := range nodes {
		x.note("killing %s", m.name)
		m.kill()
		x.kills++
	}
	time.Sleep(x.faultLength)
	for _, m := range nodes {
		m.launch()
	}
}

func (x *soak) replaceVictimsDrive() {
	m := x.victim()
	driveID := func(s *status.Status) string {
		if i := slices.IndexFunc(s.Drives, func(d status.Drive) bool { return d.Node == m.name && d.State == "active" }); i >= 0 {
			return s.Drives[i].ID
		}
		return ""
	}
	old := ""
	x.until("the drive of "+m.name+" is active", changeMax, func(s *status.Status) string {
		old = driveID(s)
		return x.unfinished(s)
	})
	x.note("replacing the drive of %s", m.name)
	emptied := x.emptyDrive(m)
	x.kills++
	x.until(emptied.what, 3*changeMax, func(s *status.Status) string { // it may have to rebuild a gigabyte
		why := emptied.done(s)
		if why == "" && driveID(s) == old {
			return "status still shows the old drive"
		}
		return cmp.Or(why, x.unfinished(s))
	})
	emptied.then()
}

func (x *soak) stopWebhook() {
	x.note("the webhook responds with 503")
	x.hook.set(true)
	time.Sleep(x.faultLength)
	x.hook.set(false)
}

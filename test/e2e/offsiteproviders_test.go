//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/test/testkit"
	"cairn/test/testkit/provider"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// A rule moves these objects to the tier. The larger one needs two packs.
const coldSmall, coldLarge = 200_000, 18 << 20

func coldKey(size int64) string { return fmt.Sprint("cold/", size) }

func coldContent(size int64) []byte { return noiseBytes(objectSeed(coldKey(size), size), size) }

// moveAtOnce gives a bucket a rule that is already due.
func moveAtOnce(t *testing.T, p *process, bucket, prefix string, class types.TransitionStorageClass) {
	t.Helper()
	rule := types.LifecycleRule{
		Status: types.ExpirationStatusEnabled, Filter: &types.LifecycleRuleFilter{Prefix: &prefix},
		Transitions: []types.Transition{{Date: new(time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)), StorageClass: class}},
	}
	_, err := p.client().PutBucketLifecycleConfiguration(t.Context(), &s3.PutBucketLifecycleConfigurationInput{
		Bucket: &bucket, LifecycleConfiguration: &types.BucketLifecycleConfiguration{Rules: []types.LifecycleRule{rule}},
		TransitionDefaultMinimumObjectSize: types.TransitionDefaultMinimumObjectSizeVariesByStorageClass,
	})
	testkit.Must(t, err)
}

// startTiered returns a store with a backup, and with two objects in a class at the provider.
func startTiered(t *testing.T, cloud *cloud, class types.TransitionStorageClass) *everything {
	t.Helper()
	p := start(t, offsiteFlags()...)
	e := &everything{t: t, p: p, content: noiseBytes, frozen: true}
	e.buckets()
	e.versions()
	for _, size := range []int64{10, 5000, 1 << 20} {
		e.put(plainBucket, fmt.Sprint("hot/", size), size, nil)
	}
	for _, size := range []int64{coldSmall, coldLarge} {
		e.put(plainBucket, coldKey(size), size, nil)
	}
	cloud.register(p)
	cloud.attach(p, coldBucket, "media", string(class)+"=cloud/"+coldBucket)
	moveAtOnce(t, p, plainBucket, "cold/", class)
	p.awaitOffsiteBytes(coldSmall + coldLarge)
	cloud.attach(p, backupBucket, "backup", "start", "cloud/"+backupBucket, "--wait")
	e.want = e.look()
	return e
}

// tierAndRestore takes a store through a backup, a tier, its loss, a restore and the way back from the tier.
func tierAndRestore(t *testing.T, cloud *cloud) {
	e := startTiered(t, cloud, types.TransitionStorageClassGlacierIr)
	wantObject(t, e.p.client(), plainBucket, coldKey(coldLarge), coldContent(coldLarge))
	e.p.wantClean()
	e.p.destroy()

	p := cloud.restore(backupBucket)
	p.start()
	e.same(p, "after the restore")
	p.mustAdmin("confirm")
	p.awaitOffsiteBytes(coldSmall + coldLarge)
	p.mustAdmin("media", "GLACIER_IR=any")
	p.awaitOffsiteBytes(0)
	p.awaitRound()
	p.wantClean()
	cloud.disconnect()
	e.same(p, "without the provider")
}

func TestOffsiteWorksWithEveryProvider(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	for _, profile := range provider.All() {
		t.Run(profile.Name, func(t *testing.T) {
			t.Parallel()
			tierAndRestore(t, startCloud(t, profile))
		})
	}
}

func TestOffsiteWorksWithObjectLock(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	cloud := startCloud(t, provider.AWS()) // which demands a checksum for locked objects
	lock := &types.ObjectLockConfiguration{
		ObjectLockEnabled: types.ObjectLockEnabledEnabled,
		Rule: &types.ObjectLockRule{
			DefaultRetention: &types.DefaultRetention{Mode: types.ObjectLockRetentionModeCompliance, Days: aws.Int32(30)},
		},
	}
	for _, bucket := range []string{backupBucket, coldBucket} {
		client := cloud.store.client()
		_, err := client.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &bucket, ObjectLockEnabledForBucket: new(true)})
		testkit.Must(t, err)
		_, err = client.PutObjectLockConfiguration(t.Context(),
			&s3.PutObjectLockConfigurationInput{Bucket: &bucket, ObjectLockConfiguration: lock})
		testkit.Must(t, err)
	}
	tierAndRestore(t, cloud)
}

func TestOffsiteTierAloneGivesBackItsObjects(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	cloud := startCloud(t, provider.AWS())
	original := startTiered(t, cloud, types.TransitionStorageClassGlacierIr).p
	wait.Until(t, clusterMax, "a round of the tier that has seen all moves", func() bool {
		for _, bucket := range original.status().Offsite {
			if bucket.OnlyBytes >= coldSmall+coldLarge {
				return true
			}
		}
		return false
	})
	original.destroy()
	cloud.SetFault(func(r *http.Request) *provider.Refusal {
		if strings.HasPrefix(r.URL.Path, "/"+backupBucket) {
			return &provider.Refusal{Status: http.StatusNotFound, Code: "NoSuchBucket"}
		}
		return nil
	})
	p := cloud.restore(coldBucket)
	p.start()
	for _, size := range []int64{coldSmall, coldLarge} {
		wantObject(t, p.client(), plainBucket, coldKey(size), coldContent(size))
	}
}

// archive has the provider move the packs of a bucket to its own GLACIER.
func (c *cloud) archive(bucket string) {
	c.t.Helper()
	moveAtOnce(c.t, c.store, bucket, "data/", types.TransitionStorageClassGlacier)
	wait.NoError(c.t, clusterMax, func() error {
		list, err := c.store.client().ListObjectsV2(c.t.Context(), &s3.ListObjectsV2Input{Bucket: &bucket, Prefix: new("data/")})
		testkit.Must(c.t, err)
		for _, pack := range list.Contents {
			if pack.StorageClass != types.ObjectStorageClassGlacier {
				return fmt.Errorf("%s is in %s", *pack.Key, pack.StorageClass)
			}
		}
		if len(list.Contents) == 0 {
			return errors.New("the bucket has no packs")
		}
		return nil
	})
}

// restoreArchived sends RestoreObject, and expects the first read after its completion to succeed.
func restoreArchived(t *testing.T, p *process, size int64) {
	t.Helper()
	bucket, key := new(plainBucket), coldKey(size)
	if _, err := get(t.Context(), p.once(), plainBucket, key); code(err) != "InvalidObjectState" {
		t.Fatalf("a read before RestoreObject gets %v, want InvalidObjectState", err)
	}
	request := &types.RestoreRequest{Days: aws.Int32(1000)}
	_, err := p.client().RestoreObject(t.Context(), &s3.RestoreObjectInput{Bucket: bucket, Key: &key, RestoreRequest: request})
	testkit.Must(t, err)
	wait.Until(t, clusterMax, "a complete restore of "+key, func() bool {
		head, err := p.client().HeadObject(t.Context(), &s3.HeadObjectInput{Bucket: bucket, Key: &key})
		testkit.Must(t, err)
		return strings.Contains(aws.ToString(head.Restore), `ongoing-request="false"`)
	})
	wantObject(t, p.once(), plainBucket, key, coldContent(size))
}

func TestOffsiteRestoreObjectIsPassedOnToTheArchive(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	cloud := startCloud(t, provider.AWS())
	p := startTiered(t, cloud, types.TransitionStorageClassGlacier).p
	cloud.archive(coldBucket)
	restoreArchived(t, p, coldLarge)
	p.wantClean()
}

func TestOffsiteDataComesHomeFromTheArchive(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	cloud := startCloud(t, provider.AWS())
	e := startTiered(t, cloud, types.TransitionStorageClassGlacier)
	cloud.archive(coldBucket)
	cloud.archive(backupBucket)
	e.p.awaitRound() // which cannot read the packs that it reuses
	e.p.destroy()

	p := cloud.restore(backupBucket)
	p.start()
	p.mustAdmin("confirm")
	p.awaitOffsiteBytes(coldSmall + coldLarge)
	p.mustAdmin("media", "GLACIER=any")
	p.awaitOffsiteBytes(0)
	cloud.disconnect()
	e.same(p, "without the provider")
	restoreArchived(t, p, coldLarge)
}

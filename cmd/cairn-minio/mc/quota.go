package mc

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"

	"cairn/cmd/cairn-minio/client"
)

// parseSize reads sizes as mc's scripts write them: 1G and 1GB are decimal, 1Gi and 1GiB binary.
func parseSize(text string) (int64, error) {
	if m := regexp.MustCompile(`^(\d+(?:\.\d+)?) ?(?:([kmgtp])(i?))?b?$`).FindStringSubmatch(strings.ToLower(text)); m != nil {
		n, _ := strconv.ParseFloat(m[1], 64) // too many digits give infinity
		if m[2] != "" {
			n *= math.Pow(map[string]float64{"": 1000, "i": 1024}[m[3]], float64(1+strings.Index("kmgtp", m[2])))
		}
		if n < math.MaxInt64 {
			return int64(n), nil
		}
	}
	return 0, fmt.Errorf("invalid size %q: use a number with a unit, as in 500MiB or 2GB", text)
}

// quota sets, clears or shows the quota of a bucket, depending on the flags. That is how its oldest spelling works.
func quota(c *call) error {
	switch {
	case c.Has("clear"):
		return clearQuota(c)
	case c.Has("size"):
		return setQuota(c)
	}
	return getQuota(c)
}

func setQuota(c *call) error {
	if !c.Has("size") {
		return errors.New("specify --size, as in --size 10GiB")
	}
	size, err := parseSize(c.Value("size"))
	if err != nil {
		return err
	}
	return c.putQuota(size)
}

func clearQuota(c *call) error { return c.putQuota(0) }

func (c *call) putQuota(size int64) error {
	p, err := c.parseBucket(c.Words[0])
	if err == nil {
		in := fields{"quota": size, "size": size, "quotatype": "hard"}
		err = c.admin(adminRequest{method: "PUT", name: "set-bucket-quota", query: client.Map{"bucket": p.bucket}, in: in})
	}
	if err != nil {
		return err
	}
	return c.printQuota(p, size)
}

func getQuota(c *call) error {
	var out struct{ Quota, Size int64 }
	p, err := c.parseBucket(c.Words[0])
	if err == nil {
		err = c.admin(adminRequest{method: "GET", name: "get-bucket-quota", query: client.Map{"bucket": p.bucket}, out: &out})
	}
	if err != nil {
		return err
	}
	return c.printQuota(p, cmp.Or(out.Size, out.Quota))
}

func (c *call) printQuota(p location, size int64) error {
	if size == 0 {
		return c.print(fields{"bucket": p.bucket}, "Bucket `%s` has no quota", p.bucket)
	}
	text := regexp.MustCompile(`[A-Z].*`).ReplaceAllString(formatSize(size), " $0")
	return c.print(fields{"bucket": p.bucket, "quota": size, "type": "hard"}, "Bucket `%s` has hard quota of %s", p.bucket, text)
}

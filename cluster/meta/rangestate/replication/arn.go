package replication

import "strings"

// DestinationsMax is the maximum number of destinations of a bucket. Every change is queued once for each.
const DestinationsMax = 16

// ARN returns the ARN of a bucket at a site. The site is in the place of the region.
func ARN(site, bucket string) string { return "arn:aws:s3:" + site + "::" + bucket }

// ParseARN returns the site and the bucket of a destination's ARN. AWS's own form has no site. ParseARN does not check
// the bucket's name, or whether the site exists.
func ParseARN(arn string) (site, bucket string, ok bool) {
	const bytesMax = 256
	f := strings.SplitN(arn, ":", 6)
	if len(arn) > bytesMax || len(f) != 6 || f[0] != "arn" || !strings.HasPrefix(f[1], "aws") || f[2] != "s3" || f[4] != "" ||
		strings.Trim(f[3], "abcdefghijklmnopqrstuvwxyz0123456789-") != "" {
		return "", "", false
	}
	return f[3], f[5], true
}

package client

import (
	"net/http"
	"strings"
	"sync"
)

const (
	placesMax      = 10_000 // AWS's default limit of buckets
	regionBytesMax = 64
	regionLetters  = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"
)

// place is where the requests for a bucket go, and the region for which they are signed.
type place struct{ host, region string }

// places has the buckets that are not in the client's own region.
type places struct {
	mu       sync.RWMutex
	byBucket map[string]place
}

func (p *places) remember(bucket string, at place) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byBucket == nil || len(p.byBucket) >= placesMax {
		p.byBucket = map[string]place{}
	}
	p.byBucket[bucket] = at
}

func (c *Client) placeOf(bucket string) place {
	c.places.mu.RLock()
	defer c.places.mu.RUnlock()
	if at, known := c.places.byBucket[bucket]; known {
		return at
	}
	return place{c.Endpoint.Host, c.Region}
}

// EndpointRegion returns the region that the endpoint itself expects, as far as the requests for a bucket have shown.
// The bucket is empty for requests about the whole store.
func (c *Client) EndpointRegion(bucket string) string {
	if at := c.placeOf(bucket); at.host == c.Endpoint.Host {
		return at.region
	}
	return c.Region
}

// redirect returns the place to which a response directs a request that went to from. e may be nil.
func (c *Client) redirect(from place, e *Error) (to place, moved bool) {
	if e == nil || !isRegionName(e.Region) {
		return from, false
	}
	host, regional := regionalHost(c.Endpoint.Host, e.Region)
	to = place{host, e.Region}
	if e.OtherRegion() != "" {
		return to, regional && to != from
	}
	return to, e.Status == http.StatusBadRequest && to.region != from.region
}

// isRegionName reports whether a text from a response can be part of a signature and one label of a host name.
func isRegionName(text string) bool {
	return text != "" && len(text) <= regionBytesMax && strings.Trim(text, regionLetters) == ""
}

// regionalHost returns the host for a region at the provider of an endpoint. It knows the names at AWS and Wasabi, whose
// accounts have buckets in several regions. For other endpoints, it returns their own host and false.
func regionalHost(endpoint, region string) (host string, known bool) {
	name, _, _ := strings.Cut(endpoint, ":")
	port := endpoint[len(name):]
	if !hasRegionForm(region) {
		return endpoint, false
	}
	for _, domain := range []string{".amazonaws.com", ".amazonaws.com.cn", ".wasabisys.com"} {
		labels, inDomain := strings.CutSuffix(name, domain)
		if !inDomain {
			continue
		}
		for _, service := range []string{"s3-fips.dualstack", "s3.dualstack", "s3-fips", "s3"} {
			own, isService := strings.CutPrefix(labels, service)
			if isService && (own == "" || hasRegionForm(own[1:])) {
				return service + "." + region + domain + port, true
			}
		}
	}
	return endpoint, false
}

// hasRegionForm reports whether a text looks like eu-central-1. Other labels could name a bucket or another service.
func hasRegionForm(text string) bool {
	words := strings.Split(text, "-")
	number := words[len(words)-1]
	isNumber := number != "" && strings.Trim(number, "0123456789") == ""
	return isRegionName(text) && len(words) >= 3 && len(words[0]) == 2 && words[0] != "s3" && isNumber
}

package config

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"

	"cairn/storage/base/textfile"
)

// ClusterListenDefault is the address for other nodes where a cluster's node names none.
const ClusterListenDefault = ":9002"

// JoinMax is how many addresses to join may be named.
const JoinMax = 64

// PeersMax is how many peers may be named.
const PeersMax = 256

// InCluster reports whether this process is a node of a cluster, which it is if any setting of that section is set.
func (c *Config) InCluster() bool {
	return c.Node != "" || c.Zone != "" || c.Machine != "" || c.ClusterInit || len(c.Join) > 0 || c.JoinToken != "" || len(c.Peers) > 0 ||
		c.ClusterListen != "" || c.ClusterAdvertise != "" || c.ClusterPlaintext || c.SimulateNetwork != ""
}

// DefaultZone is the zone of the drives and nodes of a new store for which none is configured.
const DefaultZone = "a"

// ZoneName returns the name of a zone as cairn stores it. Labels of Kubernetes and of providers can have capitals. An
// invalid name stays as it was typed, for messages.
func ZoneName(typed string) string {
	if name := strings.ToLower(typed); ValidZone(name) {
		return name
	}
	return typed
}

func (c *Config) normalizeZones() {
	c.Zone = ZoneName(c.Zone)
	for i := range c.Drives {
		c.Drives[i].Zone = ZoneName(c.Drives[i].Zone)
	}
}

// ValidZone reports whether a zone can have this name.
func ValidZone(name string) bool { return regexp.MustCompile(zonePattern).MatchString(name) }

// NodeZone returns the zone that is configured for a node of a cluster, directly or with its drives, or "".
func (c *Config) NodeZone() string {
	if i := slices.IndexFunc(c.Drives, func(d DriveSpec) bool { return d.Zone != "" }); c.Zone == "" && i >= 0 && c.InCluster() {
		return c.Drives[i].Zone
	}
	return c.Zone
}

// Advertise returns the cluster address as other nodes reach it. If none was set, that is the port of ClusterListen at
// its host or, for all interfaces, at this machine's host name. Call it only in a cluster.
func (c *Config) Advertise() (string, error) {
	if c.ClusterAdvertise != "" {
		return c.ClusterAdvertise, nil
	}
	host, port, err := net.SplitHostPort(c.ClusterListen)
	if err != nil {
		return "", err
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		if host, err = os.Hostname(); err != nil {
			return "", fmt.Errorf("this machine has no host name (%w): set cluster-advertise to HOST:PORT as the other nodes reach it", err)
		}
	}
	return net.JoinHostPort(host, port), nil
}

// Token is the join token, read from its file if one is named; "" if none was
// set. It is needed for the first start only, so a file that is gone by then is
// no fault of later ones: ask only where there is no membership yet.
func (c *Config) Token() (string, error) {
	path, ok := strings.CutPrefix(c.JoinToken, "@")
	if !ok {
		token := strings.TrimSpace(c.JoinToken)
		if _, err := os.Stat(token); err == nil {
			return "", fmt.Errorf("join-token is the name of a file: write @%s to have the token read from it", token)
		}
		return token, nil
	}
	token, err := textfile.ReadLine(path)
	if errors.Is(err, textfile.ErrEmpty) {
		err = fmt.Errorf("%w: write into it what 'cairn cluster token' prints on a member", err)
	}
	if errors.Is(err, fs.ErrPermission) {
		err = fmt.Errorf("%w: give the file to the user that cairn runs as", err)
	}
	if err != nil {
		return "", fmt.Errorf("the join token's file: %w", err)
	}
	return token, nil
}

func (c *Config) checkCluster(bad func(string, ...any)) {
	if !c.InCluster() {
		return
	}
	name := regexp.MustCompile(zonePattern)
	if c.Node == "" {
		bad("a cluster node needs a name: add --node NAME, or remove the cluster settings to run a single-node store")
	}
	if c.Node != "" && !name.MatchString(c.Node) {
		bad("node is %q: use lower-case letters, digits, dot, dash and underscore, 63 at most", c.Node)
	}
	if c.Zone != "" && !ValidZone(c.Zone) {
		bad("zone is %q: use letters, digits, dot, dash and underscore, 63 at most", c.Zone)
	}
	if !regexp.MustCompile(`^[\w.-]{0,253}$`).MatchString(c.Machine) {
		bad("machine is %q: use letters, digits, dot, dash and underscore, 253 at most", c.Machine)
	}
	listen := c.ClusterListen
	if listen == "" {
		listen = ClusterListenDefault
	}
	checkAddress("cluster-listen", listen, listenForm, bad)
	for _, other := range []struct{ flag, addr string }{{"listen", c.Listen}, {"admin-listen", c.AdminListen}} {
		if listen == other.addr && !strings.HasSuffix(listen, ":0") {
			bad("cluster-listen and %s are both %s: give them different ports", other.flag, listen)
		}
	}
	if c.ClusterAdvertise != "" {
		checkReachable("cluster-advertise", c.ClusterAdvertise, dialForm, bad)
	}
	if c.ClusterInit && c.JoinToken != "" {
		bad("cluster-init and join-token are both set: only nodes that join need a token")
	}
	if len(c.Join) > JoinMax {
		bad("join names %d addresses: %d at most", len(c.Join), JoinMax)
	}
	for i, addr := range c.Join {
		checkReachable("join", addr, joinForm, bad)
		if slices.Contains(c.Join[:i], addr) {
			bad("join names %s twice", addr)
		}
	}
	c.checkPeers(bad)
	if c.Zones > 1 {
		bad("zones is %d on a node of a cluster: it is in one zone; zones simulates several in one process", c.Zones)
	}
	for _, d := range c.Drives {
		if d.Zone != "" && d.Zone != c.NodeZone() {
			bad("drive %s: its zone %q is not the node's, %q: leave the drive's zone out", d.Path, d.Zone, c.NodeZone())
		}
	}
}

func (c *Config) checkPeers(bad func(string, ...any)) {
	if len(c.Peers) == 0 {
		return
	}
	if c.ClusterInit || c.JoinToken != "" {
		bad("peers replaces cluster-init and join-token: remove them, or remove peers")
	}
	if len(c.Peers) > PeersMax {
		bad("peers names %d addresses: %d at most", len(c.Peers), PeersMax)
		return
	}
	for i, addr := range c.Peers {
		checkAddress("peers", addr, "admin addresses, as in 10.0.0.1:9001, with commas between several", bad)
		if slices.Contains(c.Peers[:i], addr) {
			bad("peers names %s twice", addr)
		}
	}
}

// checkPeerCredentials is not part of Validate, which also runs before the credentials are read.
func (c *Config) checkPeerCredentials() error {
	if len(c.Peers) > 0 && c.RootAccessKey == "" {
		return errors.New("peers needs the same root credentials on every node: set CAIRN_ROOT_ACCESS_KEY and CAIRN_ROOT_SECRET_KEY")
	}
	return nil
}

// checkReachable checks an address that others dial: it needs a host and a fixed port.
func checkReachable(name, addr, form string, bad func(string, ...any)) {
	host, port, err := net.SplitHostPort(addr)
	if ip := net.ParseIP(host); err == nil && (host == "" || port == "0" || ip != nil && ip.IsUnspecified()) {
		bad("%s is %q: want the host and port that other nodes can reach, as in 10.0.0.1:9002", name, addr)
		return
	}
	checkAddress(name, addr, form, bad)
}

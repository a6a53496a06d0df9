package server

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"slices"
	"sync"
	"time"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/sigv4"
	"cairn/server/config"
	"cairn/server/console"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

// outageSessions are the sessions of root at the console of a node without a majority. Ordinary sessions need a key
// from the metadata, and their tokens are valid in every API and on every node. These exist only in the memory of this
// process, and only show its status, which the admin API gives to the same root key anyway. They end with the outage,
// and with their root key.
type outageSessions struct {
	mu   sync.Mutex
	open []outageSession // the oldest first
}

type outageSession struct {
	ticket console.Ticket
	by     string // see credentials.ByKey
	arn    string
}

const (
	outageSessionsMax = 16
	outageAccessKey   = "OUTAGE" // of their tickets; those of other sessions begin with ASIA
	majorityWait      = 3 * time.Second
)

// isLeaderless reports whether this is a single-node store that lacks the drives to read its users. Such a store needs
// no lease, so iam.Service.Leased is always true there, and cached answers prove nothing.
func (s *Server) isLeaderless() bool {
	_, leads := s.core.Groups.Leads(topology.SystemGroup)
	return !leads && !s.cfg.InCluster()
}

// isServing reports, without waiting, whether this node is known to have a majority.
func (p people) isServing() bool { return p.identities.Leased() && !p.leaderless() }

// hasMajority reports whether this node can read the users. It waits for about as long as an election takes.
func (p people) hasMajority(ctx context.Context) bool {
	if p.isServing() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, majorityWait)
	defer cancel()
	for {
		if !p.leaderless() {
			if _, err := p.identities.HasSignedOut(ctx, outageAccessKey); err == nil { // any read shows it
				return true
			}
		}
		if !retry.Sleep(ctx, majorityWait/30) {
			return false
		}
	}
}

// signInDuringOutage is SignIn on a node without a majority.
func (p people) signInDuringOutage(ctx context.Context, remote string, in console.SignIn) (t console.Ticket, err error) {
	if accessKey, _ := p.root(); in.Name != accessKey {
		return t, console.NoMajority()
	}
	who, err := p.finder.SignIn(ctx, in.Name, in.Secret, remote)
	if err != nil {
		return t, err
	}
	t = console.Ticket{AccessKey: outageAccessKey, Token: rand.Text(), Until: p.now().Add(credentials.SessionMaxAccount).Unix()}
	p.outage.add(outageSession{t, credentials.ByKey(in.Name, in.Secret), who.ARN})
	return t, nil
}

// findDuringOutage is Find for a ticket of signInDuringOutage.
func (p people) findDuringOutage(t console.Ticket) (_ console.Person, ok bool) {
	if p.isServing() {
		p.outage.end(func(outageSession) bool { return true })
	}
	accessKey, secret := p.root()
	s, ok := p.outage.find(t, credentials.ByKey(accessKey, secret), p.now())
	if !ok {
		return console.Person{}, false
	}
	return console.Person{
		Keys: sigv4.Keys{AccessKey: accessKey, SecretKey: secret}, Name: config.RootName, Account: config.RootName, ARN: s.arn,
		Root: true, StatusOnly: true, Until: time.Unix(s.ticket.Until, 0).UTC(),
	}, true
}

func (o *outageSessions) add(s outageSession) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.open = append(o.open[max(0, len(o.open)+1-outageSessionsMax):], s)
}

// find returns the session of a ticket, unless it has expired or by, the present root key, is not that of its sign-in.
func (o *outageSessions) find(t console.Ticket, by string, now time.Time) (outageSession, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range o.open {
		if s.has(t) && s.by == by && now.Unix() < s.ticket.Until {
			return s, true
		}
	}
	return outageSession{}, false
}

func (s outageSession) has(t console.Ticket) bool {
	return subtle.ConstantTimeCompare([]byte(s.ticket.Token), []byte(t.Token)) == 1
}

func (o *outageSessions) end(selects func(outageSession) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.open = slices.DeleteFunc(o.open, selects)
}

// Package trust checks checkpoints and inclusion proofs against a trust policy: sections 7 to 9
// and 21.3 of the format specification. It does no I/O.
package trust

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"filippo.io/edwards25519"
	"golang.org/x/mod/sumdb/tlog"
)

// The types of keys.
const (
	logKey         = 1
	cosignerKey    = 4
	postQuantumKey = 6 // may be in a policy, and never counts
)

var successorOrigin = regexp.MustCompile(`^(.*)/log-([1-9][0-9]{0,3})-[0-9a-f]{8}$`)

// A Policy says which checkpoints of one ledger count. It never changes.
type Policy struct {
	ledger  string
	logs    []key
	ended   map[string]logEnd
	members map[string]*member
	quorum  *member
}

type logEnd struct {
	key    key
	tree   tlog.Tree
	isLoss bool
}

// A member is a witness, or a group of members.
type member struct {
	key       key
	threshold int
	members   []*member
	isInGroup bool
}

// ParsePolicy reads a policy file for the ledger whose first log has the given origin.
//
// It skips the lines about former nodes: a collector sees only the newest checkpoint of a log.
func ParsePolicy(text, ledger string) (*Policy, error) {
	p := &Policy{ledger: ledger, ended: map[string]logEnd{}, members: map[string]*member{}}
	for i, line := range strings.Split(text, "\n") {
		if words := strings.Fields(line); len(words) > 0 {
			if err := p.addLine(words[0], words[1:]); err != nil {
				return nil, fmt.Errorf("line %d: %w", i+1, err)
			}
		}
	}

	if p.quorum == nil {
		return nil, errors.New("there is no quorum line")
	}
	return p, nil
}

// Newest returns the origin and number of the ledger's current log, or "" if it has no key.
func (p *Policy) Newest() (origin string, number uint64) {
	for _, log := range p.logs {
		if ledger, own := splitOrigin(log.name); ledger == p.ledger && own >= number {
			origin, number = log.name, own
		}
	}
	return origin, number
}

func (p *Policy) addLine(keyword string, values []string) error {
	switch count := len(values); {
	case keyword == "log" && (count == 1 || count == 2):
		log, err := parseKey(values[0], logKey)
		p.logs = append(p.logs, log)
		return err

	case keyword == "witness" && (count == 2 || count == 3):
		witness, err := parseKey(values[1], cosignerKey, postQuantumKey)
		return errors.Join(err, p.define(values[0], &member{key: witness}))

	case keyword == "group" && count > 2:
		return p.addGroup(values[0], values[1], values[2:])

	case keyword == "quorum" && count == 1 && p.quorum == nil:
		if values[0] == "none" {
			p.quorum = &member{}
		} else if p.quorum = p.members[values[0]]; p.quorum == nil {
			return fmt.Errorf("%s is not defined above", values[0])
		}
		return nil

	case keyword == "#proofline-ended" && count > 2:
		log, keyErr := parseKey(values[0], logKey)
		tree, treeErr := parseTree(values[1], values[2])
		if _, isKnown := p.ended[log.name]; isKnown {
			return fmt.Errorf("%s ends twice", log.name)
		}
		p.ended[log.name] = logEnd{log, tree, count > 3 && values[3] == "lost"}
		return errors.Join(keyErr, treeErr)

	case keyword[0] == '#' && keyword != "#proofline-ended":
		return nil
	}
	return fmt.Errorf("unexpected or malformed %q line", keyword)
}

func (p *Policy) addGroup(name, count string, names []string) error {
	threshold, err := strconv.Atoi(count)
	if err != nil {
		threshold = map[string]int{"any": 1, "all": len(names)}[count]
	}
	if threshold < 1 || threshold > len(names) {
		return fmt.Errorf("group %s cannot have the threshold %s", name, count)
	}

	group := &member{threshold: threshold}
	for _, name := range names {
		next := p.members[name]
		if next == nil || next.isInGroup {
			return fmt.Errorf("%s is not defined above, or is a member twice", name)
		}
		next.isInGroup = true
		group.members = append(group.members, next)
	}
	return p.define(name, group)
}

// define refuses a second name for a key, which would count twice toward the quorum.
func (p *Policy) define(name string, added *member) error {
	if name == "none" || p.members[name] != nil {
		return fmt.Errorf("the name %s is taken", name)
	}
	for other, known := range p.members {
		if added.key.public != "" && added.key.public == known.key.public {
			return fmt.Errorf("%s has the key of %s", name, other)
		}
	}

	p.members[name] = added
	return nil
}

func (m *member) isMet(hasSigned func(key) bool) bool {
	if m.key != (key{}) {
		return hasSigned(m.key)
	}

	met := 0
	for _, member := range m.members {
		if member.isMet(hasSigned) {
			met++
		}
	}
	return met >= m.threshold
}

// A key is a note.Verifier. Those of that package know no cosignatures, and accept weak points.
type key struct {
	name   string
	kind   byte
	public string
}

func parseKey(text string, kinds ...byte) (key, error) {
	name, rest, _ := strings.Cut(text, "+")
	id, encoded, _ := strings.Cut(rest, "+")
	decoded, err := base64.StdEncoding.Strict().DecodeString(encoded)
	if err != nil || len(decoded) == 0 || !slices.Contains(kinds, decoded[0]) {
		return key{}, fmt.Errorf("%q is not a verifier key of the right type", text)
	}

	k := key{name, decoded[0], string(decoded[1:])}
	if id != fmt.Sprintf("%08x", k.KeyHash()) || k.kind != postQuantumKey && !isStrong(decoded[1:]) {
		return key{}, fmt.Errorf("the key of %s is weak, or has another id", name)
	}
	return k, nil
}

func (k key) Name() string { return k.name }

func (k key) KeyHash() uint32 {
	digest := sha256.Sum256(fmt.Appendf(nil, "%s\n%c%s", k.name, k.kind, k.public))
	return binary.BigEndian.Uint32(digest[:])
}

func (k key) Verify(text, signature []byte) bool {
	if k.kind == cosignerKey {
		if len(signature) < 8 || signature[0] >= 0x80 {
			return false
		}
		text = fmt.Appendf(nil, "cosignature/v1\ntime %d\n%s", binary.BigEndian.Uint64(signature), text)
		signature = signature[8:]
	}
	return ed25519.Verify([]byte(k.public), text, signature) && isStrong(signature[:32])
}

// isStrong reports whether a point is canonically encoded, and not of small order.
func isStrong(encoded []byte) bool {
	point, err := new(edwards25519.Point).SetBytes(encoded)
	return err == nil && slices.Equal(point.Bytes(), encoded) &&
		point.MultByCofactor(point).Equal(edwards25519.NewIdentityPoint()) == 0
}

// splitOrigin returns the origin of the ledger's first log, and the number of this one.
func splitOrigin(origin string) (string, uint64) {
	if match := successorOrigin.FindStringSubmatch(origin); match != nil {
		if number, err := strconv.ParseUint(match[2], 10, 64); err == nil && number <= 9_000 {
			return match[1], number
		}
	}
	return origin, 0
}

func parseTree(size, root string) (tlog.Tree, error) {
	count, sizeErr := strconv.ParseInt(size, 10, 64)
	hash, rootErr := tlog.ParseHash(root)
	return tlog.Tree{N: count, Hash: hash}, errors.Join(sizeErr, rootErr)
}

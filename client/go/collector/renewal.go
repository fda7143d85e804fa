package collector

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

const (
	// A certificate is due in its last 30 days, and in the last third of its life.
	renewalWindow = 30 * 24 * time.Hour
	// How often it is checked, and how often once a node calls it expired.
	renewalInterval = 5 * time.Minute
	expiredInterval = time.Second

	certificateExpired = "CERTIFICATE_EXPIRED"
)

// A renewal fetches the profile's next certificate. New connections use it.
type renewal struct {
	profile   *profile
	isExpired atomic.Bool

	checking    sync.Mutex
	checkedAt   time.Time
	lastProblem string
}

// keep renews the certificate if that is due. It holds up one caller, and only if it asks the nodes.
func (r *renewal) keep(ctx context.Context, conns []*grpc.ClientConn) {
	if r.profile.TLS.Certificate == "" || !r.checking.TryLock() {
		return
	}
	defer r.checking.Unlock()

	// Certificates follow the wall clock, which also counts a suspension.
	now := time.Now().Round(0)
	if waited := now.Sub(r.checkedAt).Abs(); waited < expiredInterval || waited < renewalInterval && !r.isExpired.Load() {
		return
	}
	r.checkedAt = now
	r.isExpired.Store(false)

	timeout := attemptTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	if err := r.renew(ctx, conns); err != nil && err.Error() != r.lastProblem {
		r.lastProblem = err.Error()
		slog.Warn("proofline: the certificate was not renewed", "error", err)
	}
}

// renew asks all nodes at once. One that has nothing to offer is no problem yet.
func (r *renewal) renew(ctx context.Context, conns []*grpc.ClientConn) (problem error) {
	text, err := r.profile.read(r.profile.TLS.Certificate)
	if err != nil {
		return err
	}
	chain, holdsMore, err := parseChain(text)
	if err != nil {
		return err
	}
	own := chain[0]
	if time.Until(own.NotAfter) >= max(renewalWindow, own.NotAfter.Sub(own.NotBefore)/3) {
		return nil
	}
	if holdsMore {
		return errors.New("its file also holds a key: move that into another file")
	}

	type answer struct {
		offered []*pb.Certificate
		err     error
	}
	key := sha256.Sum256(own.RawSubjectPublicKeyInfo)
	answers := make(chan answer, len(conns))
	for _, conn := range conns {
		go func() {
			response, err := pb.NewControlClient(conn).GetCertificates(ctx, &pb.GetCertificatesRequest{PublicKeys: [][]byte{key[:]}})
			answers <- answer{response.GetCertificates(), err}
		}()
	}

	for range conns {
		answer := <-answers
		if refusal, _, _ := parseRefusal(status.Convert(answer.err)); refusal.Reason == certificateExpired && problem == nil {
			problem = refusal
		}
		for _, certificate := range answer.offered {
			if isInstalled, err := r.install(own, certificate.Pem); isInstalled {
				return nil
			} else if err != nil {
				problem = err
			}
		}
	}
	return problem
}

// install writes a chain that a node sent, if it ends later than own and can serve in its place.
func (r *renewal) install(own *x509.Certificate, text []byte) (bool, error) {
	chain, _, err := parseChain(text)
	if err != nil || !chain[0].NotAfter.After(own.NotAfter) {
		return false, err
	}
	isSame := func(a, b *url.URL) bool { return a.String() == b.String() }
	if !bytes.Equal(chain[0].RawSubjectPublicKeyInfo, own.RawSubjectPublicKeyInfo) || !slices.EqualFunc(chain[0].URIs, own.URIs, isSame) {
		return false, errors.New("a node sent one for another key or name")
	}

	roots, err := r.profile.read(r.profile.TLS.Roots)
	if err != nil {
		return false, err
	}
	options := x509.VerifyOptions{
		Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	options.Roots.AppendCertsFromPEM(roots)
	var content []byte
	for _, link := range chain {
		options.Intermediates.AddCert(link)
		content = append(content, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: link.Raw})...)
	}
	if _, err := chain[0].Verify(options); err != nil {
		return false, fmt.Errorf("a node sent one that the profile's roots do not accept: %w", err)
	}

	err = replaceFile(r.profile.resolve(r.profile.TLS.Certificate), content)
	return err == nil, err
}

// parseChain returns the certificates of a PEM file, and whether it holds anything else.
func parseChain(text []byte) (chain []*x509.Certificate, holdsMore bool, err error) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			holdsMore = true
			continue
		}
		certificate, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, false, err
		}
		chain = append(chain, certificate)
	}
	if len(chain) == 0 {
		return nil, false, errors.New("there is no PEM certificate")
	}
	return chain, holdsMore, nil
}

// replaceFile leaves the old content or the new one after a crash. A symbolic link stays one.
func replaceFile(path string, content []byte) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	file, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		// Without the random name, the same problem is logged once.
		return fmt.Errorf("cannot write beside %s: %w", path, errors.Unwrap(err))
	}
	defer os.Remove(file.Name())

	_, err = file.Write(content)
	if err = errors.Join(err, file.Chmod(info.Mode()), file.Sync(), file.Close()); err != nil {
		return err
	}
	return os.Rename(file.Name(), path)
}

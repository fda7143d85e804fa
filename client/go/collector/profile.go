package collector

import (
	"cmp"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/BurntSushi/toml"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

// A profile is what `proofline access join answer` writes, as far as a collector needs it.
type profile struct {
	Origin, Policy string
	Endpoints      []string
	TLS            struct{ Roots, Certificate, Key string }
	Collector      struct{ ID, Key, Tenant, Vantage string }

	path    string
	dir     string
	vantage pb.Vantage
	key     ed25519.PrivateKey
}

func readProfile(path string) (*profile, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	p := &profile{path: path, dir: filepath.Dir(path)}
	text, err := p.read(path)
	if err != nil {
		return nil, err
	}
	if err := toml.Unmarshal(text, p); err != nil {
		return nil, err
	}
	if p.Origin == "" || p.Policy == "" || len(p.Endpoints) == 0 || p.Collector.ID == "" || p.Collector.Key == "" {
		return nil, errors.New("it needs origin, policy, endpoints, collector.id and collector.key: " +
			"get a profile with `proofline access join collector`")
	}

	name := strings.ReplaceAll(cmp.Or(p.Collector.Vantage, "self-reported"), "-", "_")
	if p.vantage = pb.Vantage(pb.Vantage_value["VANTAGE_"+strings.ToUpper(name)]); p.vantage == 0 {
		return nil, fmt.Errorf("collector.vantage %q is not a vantage", p.Collector.Vantage)
	}
	p.key, err = p.readKey()
	return p, err
}

func (p *profile) readKey() (ed25519.PrivateKey, error) {
	path := p.resolve(p.Collector.Key)
	if info, err := os.Stat(path); err == nil && info.Mode()&0o077 != 0 && runtime.GOOS != "windows" {
		return nil, fmt.Errorf("others may read the key %s: run chmod 600 on it", path)
	}
	text, err := p.read(path)
	if err != nil {
		return nil, err
	}

	if block, _ := pem.Decode(text); block != nil {
		parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
		if key, ok := parsed.(ed25519.PrivateKey); err == nil && ok {
			return key, nil
		}
	}
	return nil, fmt.Errorf("%s is not an Ed25519 key in PKCS#8 PEM without a passphrase", path)
}

// transport returns the host and port of an endpoint, and how to secure a connection to it.
func (p *profile) transport(endpoint string) (string, credentials.TransportCredentials, error) {
	address, err := url.Parse(endpoint)
	switch {
	case err != nil:
		return "", nil, err
	case address.Scheme == "http" && (address.Hostname() == "localhost" ||
		net.ParseIP(address.Hostname()).IsLoopback()):
		return address.Host, insecure.NewCredentials(), nil
	case address.Scheme != "https" || address.Port() == "" || p.TLS.Roots == "":
		return "", nil, fmt.Errorf("endpoint %q must be https://HOST:PORT, with a [tls] table", endpoint)
	}

	roots, err := p.read(p.TLS.Roots)
	if err != nil {
		return "", nil, err
	}
	config := &tls.Config{RootCAs: x509.NewCertPool(), GetClientCertificate: p.certificate}
	if !config.RootCAs.AppendCertsFromPEM(roots) {
		return "", nil, fmt.Errorf("%s has no certificate", p.TLS.Roots)
	}
	_, err = p.certificate(nil)
	return address.Host, credentials.NewTLS(config), err
}

// certificate reads the files for each handshake, because they are renewed.
func (p *profile) certificate(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	chain, chainErr := p.read(p.TLS.Certificate)
	key, keyErr := p.read(p.TLS.Key)
	pair, err := tls.X509KeyPair(chain, key)
	return &pair, cmp.Or(chainErr, keyErr, err)
}

// read returns a text file as UTF-8, whichever byte order mark an editor gave it.
func (p *profile) read(name string) ([]byte, error) {
	text, err := os.ReadFile(p.resolve(name))
	if err == nil {
		text, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), text)
	}
	return text, err
}

func (p *profile) resolve(name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(p.dir, name)
}

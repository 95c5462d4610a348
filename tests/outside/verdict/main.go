// Prints the verdict of Kubernetes and Istio on manifests: the CRD's schema, unknown fields, CEL
// rules, the metadata, and then Istio's admission check.
//
// Arguments: files with CRDs. Input: a JSON list of documents. Output: a JSON list with the error
// of each document, or "" if it is valid.
package main

import (
	"encoding/json"
	"log"
	"os"

	"istio.io/istio/pkg/config"
	"istio.io/istio/pkg/config/crd"
	"istio.io/istio/pkg/config/validation"

	networking "istio.io/api/networking/v1alpha3"
	security "istio.io/api/security/v1beta1"
	metadata "k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"sigs.k8s.io/yaml"
)

func admit(o *unstructured.Unstructured) error {
	c := config.Config{Meta: config.Meta{Name: o.GetName(), Namespace: o.GetNamespace(), Annotations: o.GetAnnotations()}}
	var check validation.ValidateFunc
	switch o.GetKind() {
	case "VirtualService":
		c.Spec, check = &networking.VirtualService{}, validation.ValidateVirtualService
	case "DestinationRule":
		c.Spec, check = &networking.DestinationRule{}, validation.ValidateDestinationRule
	case "ServiceEntry":
		c.Spec, check = &networking.ServiceEntry{}, validation.ValidateServiceEntry
	case "RequestAuthentication":
		c.Spec, check = &security.RequestAuthentication{}, validation.ValidateRequestAuthentication
	case "AuthorizationPolicy":
		c.Spec, check = &security.AuthorizationPolicy{}, validation.ValidateAuthorizationPolicy
	default:
		return nil
	}
	spec, err := json.Marshal(o.Object["spec"])
	if err == nil {
		err = json.Unmarshal(spec, c.Spec)
	}
	if err == nil {
		_, err = check(c)
	}
	return err
}

func verdict(schemas *crd.Validator, text string) error {
	o := &unstructured.Unstructured{}
	if err := yaml.UnmarshalStrict([]byte(text), o); err != nil {
		return err
	}
	delete(o.Object, "status") // as the API server does on apply
	if o.GetNamespace() == "" {
		o.SetNamespace("default")
	}
	if errs := metadata.ValidateObjectMetaAccessor(o, true, metadata.NameIsDNSSubdomain, field.NewPath("metadata")); len(errs) > 0 {
		return errs.ToAggregate()
	}
	if err := schemas.ValidateCustomResource(o); err != nil {
		return err
	}
	return admit(o)
}

func main() {
	var documents []string
	schemas, err := crd.NewValidatorFromFilesWithOptions(os.Args[1:], crd.WithoutCRDValidation())
	if err == nil {
		err = json.NewDecoder(os.Stdin).Decode(&documents)
	}
	if err != nil {
		log.Fatal(err)
	}
	errors := make([]string, len(documents))
	for i, text := range documents {
		if err := verdict(schemas, text); err != nil {
			errors[i] = err.Error()
		}
	}
	if err := json.NewEncoder(os.Stdout).Encode(errors); err != nil {
		log.Fatal(err)
	}
}

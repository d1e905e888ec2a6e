deletionProtection:
  # Installs the admission policies that refuse to delete an object with spec.deletionProtection, its
  # namespace, or a namespace with the label flowerdb.dev/deletion-protection.
  enabled: true

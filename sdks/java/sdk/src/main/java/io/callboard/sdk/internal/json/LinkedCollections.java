package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.module.SimpleAbstractTypeResolver;
import com.fasterxml.jackson.databind.type.TypeFactory;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.Set;

/**
 * Decodes a HashMap or a HashSet as its linked subclass if the hashes of its keys differ between JVMs, so that each replay
 * iterates in the same order. Other keys keep the hash order, because the stored runs of release 0.2.0 depend on it.
 */
final class LinkedCollections extends SimpleAbstractTypeResolver {
  private static final long serialVersionUID = 1L;

  @Override
  public JavaType findTypeMapping(DeserializationConfig config, JavaType type) {
    TypeFactory types = config.getTypeFactory();
    if (type.hasRawClass(HashMap.class) && hasIdentityHash(type.getKeyType(), types, new HashSet<>())) {
      return types.constructSpecializedType(type, LinkedHashMap.class);
    }
    if (type.hasRawClass(HashSet.class) && hasIdentityHash(type.getContentType(), types, new HashSet<>())) {
      return types.constructSpecializedType(type, LinkedHashSet.class);
    }
    return super.findTypeMapping(config, type);
  }

  private static boolean hasIdentityHash(JavaType type, TypeFactory types, Set<JavaType> seen) {
    if (type.isEnumType() || type.isArrayType()) {
      return true;
    } else if (type.isContainerType() || type.isReferenceType()) {
      return seen.add(type) && hasIdentityHash(type.getContentType(), types, seen);
    } else if (type.isPrimitive() || type.isAbstract() || type.isJavaLangObject() || !seen.add(type)) {
      return false;
    }
    Method hash = hashMethod(type.getRawClass());
    // The generated method of a record is final. An application's own method may ignore any component.
    if (type.isRecordType() && Modifier.isFinal(hash.getModifiers())) {
      return Arrays.stream(type.getRawClass().getRecordComponents())
          .anyMatch(part -> hasIdentityHash(types.resolveMemberType(part.getGenericType(), type.getBindings()), types, seen));
    }
    return hash.getDeclaringClass() == Object.class;
  }

  private static Method hashMethod(Class<?> type) {
    try {
      return type.getMethod("hashCode");
    } catch (NoSuchMethodException e) {
      throw new IllegalStateException(type + " has no method hashCode", e);
    }
  }
}

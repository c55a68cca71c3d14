# The example's host and shop.py. The build context is the root of the repository.
FROM python:3.15-slim-bookworm
COPY sdks/python /sdk
RUN pip install --no-cache-dir /sdk 'confluent-kafka>=2.16,<3' 'pika>=1.5,<2'
WORKDIR /app
COPY examples/kafka-orders/*.py ./
USER 65532:65532
ENV PYTHONUNBUFFERED=1
